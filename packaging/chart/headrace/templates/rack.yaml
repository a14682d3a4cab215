{{- if (.Values.rack).nodeLabel }}
{{- $account := (.Values.podTemplate.spec).serviceAccountName }}
{{- if dig "createClusterRole" true .Values.rack }}
{{- $name := printf "headrace:%s:%s" .Release.Namespace .Release.Name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account | default .Release.Name }}, namespace: {{ .Release.Namespace | quote }}}
{{- end }}
{{- end }}
