{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "headrace.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Peers and the pre-upgrade job can reach every port.
    - from:
        - podSelector:
            matchLabels: {{- include "headrace.selector" . | nindent 14 }}
        - podSelector:
            matchLabels: {headrace/prepares: {{ .Release.Name }}}
    - ports:
        - {port: 9092}
        - {port: 9093}
        - {port: 9094}
        - {port: 8081}
        - {port: 8082}
        {{- if include "headrace.tlsSecret" . }}
        - {port: 8080}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports:
        - {port: 9644}
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
