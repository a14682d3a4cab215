{{- /* After an install or upgrade: apply the bucket, cluster properties, links, topics, users, ACLs and quotas. */ -}}

{{- define "headrace.applyRules" -}}
- {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ .Release.Name }}]}
{{- end }}

{{- define "headrace.applyPod" -}}
spec:
  containers:
    - name: headrace
      args:
        - kube
        - apply
        - /etc/headrace-manifests
        {{- include "headrace.jobArguments" .root | nindent 8 }}
      volumeMounts:
        - {name: manifests, mountPath: /etc/headrace-manifests}
        {{- range $name, $link := .root.Values.links }}
        {{- if ($link).clientConfigSecret }}
        - {name: link-{{ sha256sum $name | trunc 16 }}, mountPath: /etc/headrace-links/{{ $name }}}
        {{- end }}
        {{- end }}
  volumes:
    {{- /* The whole Secret, because a client configuration can refer to certificates and stores. */}}
    {{- range $name, $link := .root.Values.links }}
    {{- with ($link).clientConfigSecret }}
    - name: link-{{ sha256sum $name | trunc 16 }}
      secret: {secretName: {{ .name | quote }}}
    {{- end }}
    {{- end }}
    - name: manifests
      projected:
        sources:
          - configMap: {name: {{ .root.Release.Name }}-manifests}
          {{- range $name, $user := (.root.Values.security).users }}
          {{- with ($user).passwordSecret }}
          - secret:
              name: {{ .name | quote }}
              items: [{key: {{ .key | default "password" | quote }}, path: password-{{ sha256sum $name }}}]
          {{- end }}
          {{- end }}
{{- end }}

{{- $security := dict }}
{{- range $key, $value := omit (.Values.security | default dict | deepCopy) "superuserSecret" }}
{{- /* Helm reads an unquoted `on` or `off` as a boolean. */}}
{{- if kindIs "bool" $value }}{{ $value = ternary "on" "off" $value }}{{ end }}
{{- if or $value (eq $key "superusers") }}{{ $_ := set $security $key $value }}{{ end }}
{{- end }}
{{- range $security.users }}{{ $_ := unset . "passwordSecret" }}{{ end }}
{{- $links := list }}
{{- range $name, $link := .Values.links }}
{{- $entry := set (omit $link "clientConfigSecret") "name" $name }}
{{- with $link.clientConfigSecret }}
{{- $_ := set $entry "client_config" (printf "/etc/headrace-links/%s/%s" $name (.key | default "client.properties")) }}
{{- end }}
{{- $links = append $links $entry }}
{{- end }}
{{- if or $security $links .Values.topics .Values.clusterProperties (.Values.bucket).url }}
{{- if (.Values.security).superuserSecret }}
{{- if hasKey $security "superusers" }}{{ $_ := set $security "superusers" (append $security.superusers "admin") }}{{ end }}
{{- else if include "headrace.tlsSecret" . }}
{{- fail "with TLS, applying topics, links, bucket.url, clusterProperties or security requires security.superuserSecret" }}
{{- end }}
# Not a hook: Argo CD starts a sync only when a regular resource has changed.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-manifests
  labels: {{- include "headrace.labels" . | nindent 4 }}
  annotations:
    headrace/security: {{ toJson .Values.security | sha256sum | trunc 16 | quote }}
    {{- with .Values.links }}
    headrace/links: {{ toJson . | sha256sum | trunc 16 | quote }}
    {{- end }}
data:
  cluster.json: | {{- dict "properties" (.Values.clusterProperties | default dict) "topics" (.Values.topics | default dict) | toPrettyJson | include "headrace.restoreInt64" | nindent 4 }}
  security.json: | {{- toPrettyJson $security | include "headrace.restoreInt64" | nindent 4 }}
  {{- with (.Values.bucket).url }}
  bucket-url: {{ quote . }}
  {{- end }}
  {{- with $links }}
  links.json: | {{- dict "links" . | toPrettyJson | nindent 4 }}
  {{- end }}
{{ include "headrace.job" (dict "root" . "name" "apply" "hook" "post-install,post-upgrade" "rules" "headrace.applyRules" "pod" "headrace.applyPod") }}
{{- end }}
