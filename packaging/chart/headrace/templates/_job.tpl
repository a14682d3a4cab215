{{/* A hook Job with its own service account. Arguments: root, name, hook, and the names of two
     templates: rules (RBAC) and pod (merged into the common pod). */}}
{{- define "headrace.job" -}}
{{- $root := .root }}
{{- $name := printf "%s-%s" $root.Release.Name .name }}
{{- $hook := dict "helm.sh/hook" .hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "labels" (include "headrace.labels" $root | fromYaml) "annotations" $hook }}
{{- $early := merge (dict "annotations" (dict "helm.sh/hook-weight" "-5")) $metadata }}
{{- $pod := include "headrace.jobPod" $root | fromYaml }}
{{- $_ := set $pod.spec "serviceAccountName" $name }}
{{- /* Whatever admits and places the brokers must admit and place their jobs. */}}
{{- $broker := (include "headrace.pod" $root | fromYaml).spec }}
{{- $_ := merge $pod.spec (pick $broker "securityContext" "imagePullSecrets" "tolerations" "nodeSelector" "priorityClassName" "runtimeClassName" "schedulerName" "dnsConfig") }}
{{- with ($broker.affinity).nodeAffinity }}
{{- $_ := set $pod.spec "affinity" (dict "nodeAffinity" .) }}
{{- end }}
{{- include "headrace.merge" (list $pod (include .pod . | fromYaml)) }}
{{- include "headrace.merge" (list $pod (deepCopy ($root.Values.jobPodTemplate | default dict))) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- toYaml $early | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- toYaml $early | nindent 2 }}
rules: {{- include .rules $root | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- toYaml $early | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $root.Release.Namespace | quote }}}
---
apiVersion: batch/v1
kind: Job
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  backoffLimit: 2
  # Do not retry a rejected change. The job's log gives the reason.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {containerName: headrace, operator: In, values: [2, 3]}
  template: {{- toYaml $pod | nindent 4 }}
{{- end }}

{{- define "headrace.jobPod" -}}
{{- $tls := include "headrace.tlsSecret" . -}}
metadata:
  # Omit the brokers' labels so that no Service selects this pod.
  labels:
    headrace/prepares: {{ .Release.Name }}
    {{- include "headrace.commonLabels" . | nindent 4 }}
spec:
  restartPolicy: Never
  enableServiceLinks: false
  # As process 1, the command ignores SIGTERM. It can be interrupted at any point.
  terminationGracePeriodSeconds: 1
  containers:
    - name: headrace
      {{- include "headrace.container" . | nindent 6 }}
      resources:
        requests: {cpu: 100m, memory: 256Mi}
        limits: {cpu: 1, memory: 256Mi}
  {{- if $tls }}
      env:
        - {name: HEADRACE_CLIENT_CONFIG, value: /etc/headrace-admin/client.properties}
      volumeMounts:
        - {name: admin, mountPath: /etc/headrace-admin}
        - {name: tls, mountPath: /etc/headrace-tls}
        - {name: run, mountPath: /run/headrace}
  # The Secrets are optional because hooks run before cert-manager or an operator can create them.
  volumes:
    - name: admin
      secret: {secretName: {{ (.Values.security).superuserSecret | default (printf "%s-admin" .Release.Name) | quote }}, optional: true}
    - name: tls
      secret: {secretName: {{ $tls | quote }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
    - name: run
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
  {{- end }}
{{- end }}

{{- define "headrace.jobArguments" -}}
- --name={{ .Release.Name }}
- --namespace={{ .Release.Namespace }}
- --admin={{ if include "headrace.tlsSecret" . }}https://{{ end }}{{ .Release.Name }}-0.{{ include "headrace.domain" . }}:9644
{{- if (.Values.security).superuserSecret }}
- --password-file=/etc/headrace-admin/password
{{- end }}
{{- end }}
