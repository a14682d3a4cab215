{{- /* Before an upgrade or rollback: validate it, decommission nodes and expand volumes. */ -}}

{{- define "headrace.prepareRules" -}}
{{- /* RBAC has no name patterns, and a rollback cannot know how far the cluster has grown. */}}
{{- $pods := list }}
{{- $claims := list }}
{{- range until (int (add .Values.replicas 32)) }}
{{- $pods = append $pods (printf "%s-%d" $.Release.Name .) }}
{{- $claims = append $claims (printf "data-%s" (last $pods)) }}
{{- end -}}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get, delete], resourceNames: [{{ .Release.Name }}]}
- {apiGroups: [batch], resources: [jobs], verbs: [get, delete], resourceNames: [{{ .Release.Name }}-prepare]}
- {apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [list]}
- {apiGroups: [""], resources: [pods], verbs: [delete], resourceNames: {{ toJson $pods }}}
- {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [patch, delete], resourceNames: {{ toJson $claims }}}
{{- end }}

{{- define "headrace.preparePod" -}}
{{- $config := include "headrace.config" .root }}
{{- $broker := first (include "headrace.pod" .root | fromYaml).spec.containers -}}
spec:
  containers:
    - name: headrace
      args:
        - kube
        - prepare
        {{- include "headrace.jobArguments" .root | nindent 8 }}
        - --replicas={{ .root.Values.replicas }}
        - --storage={{ .root.Values.storage.size }}
        {{- if eq .name "rollback" }}
        - --rollback
        {{- end }}
      # Validation needs the variables that the configuration uses. Their sources may not exist yet.
      env:
        - {name: HEADRACE_NEXT_CONFIG, value: {{ toJson $config }}}
        {{- range $broker.env }}
        {{- if contains (printf "${env:%s}" .name) $config }}
        {{- with or (.valueFrom).secretKeyRef (.valueFrom).configMapKeyRef }}{{ $_ := set . "optional" true }}{{ end }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
      envFrom:
        {{- range $broker.envFrom }}
        {{- $_ := set (or .secretRef .configMapRef) "optional" true }}
        - {{ toJson . }}
        {{- end }}
  {{- with include "headrace.keytabSecret" .root }}
      volumeMounts:
        - {name: keytab, mountPath: /etc/headrace-kerberos}
  volumes:
    - name: keytab
      secret: {{- . | nindent 8 }}
        optional: true
  {{- end }}
{{- end }}

{{- range $name, $hook := dict "prepare" "pre-upgrade" "rollback" "pre-rollback" }}
{{ include "headrace.job" (dict "root" $ "name" $name "hook" $hook "rules" "headrace.prepareRules" "pod" "headrace.preparePod") }}
{{- end }}
