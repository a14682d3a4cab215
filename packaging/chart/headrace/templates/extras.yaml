{{- if and .Values.tls.issuerRef (not .Values.tls.secretName) }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
spec:
  secretName: {{ .Release.Name }}-tls
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  usages: [digital signature, key encipherment, server auth, client auth]
  {{- if dig "markNodes" true .Values.tls }}
  uris:
    - urn:headrace:cluster:{{ .Release.Name }}.{{ .Release.Namespace }}
  {{- end }}
  dnsNames:
    - {{ printf "*.%s" (include "headrace.domain" .) | quote }}
    - {{ .Release.Name }}
    - {{ .Release.Name }}.{{ .Release.Namespace }}
    - {{ .Release.Name }}.{{ .Release.Namespace }}.svc
    - {{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
    - localhost
    {{- if and .Values.external.enabled (eq .Values.external.type "LoadBalancer") }}
    {{- range $i := until (int .Values.replicas) }}
    - {{ $.Values.external.host | replace "{pod}" (printf "%s-%d" $.Release.Name $i) }}
    {{- end }}
    {{- end }}
    {{- range .Values.tls.dnsNames }}
    - {{ quote . }}
    {{- end }}
  {{- with .Values.tls.ipAddresses }}
  ipAddresses: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
{{- if .Values.monitoring }}
{{- /* The labels that Prometheus selects by take precedence over commonLabels. */}}
{{- $own := include "headrace.labels" (dict "Release" .Release "Chart" .Chart "Values" dict) | fromYaml }}
{{- $labels := merge $own ((.Values.prometheus).labels | default dict) (.Values.commonLabels | default dict) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "headrace.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      path: /metrics
      # Labels that the alert rules and the dashboard expect.
      relabelings:
        - {targetLabel: job, replacement: headrace}
        - {targetLabel: kafka_cluster, replacement: {{ quote .Release.Name }}}
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: host}
      scheme: {{ ternary "https" "http" (ne (include "headrace.tlsSecret" .) "") }}
      {{- if (.Values.prometheus).credentialsSecret }}
      basicAuth:
        username: {name: {{ quote .Values.prometheus.credentialsSecret }}, key: username}
        password: {name: {{ quote .Values.prometheus.credentialsSecret }}, key: password}
      # Prometheus connects by IP address, and all pods share one certificate.
      tlsConfig:
        serverName: {{ .Release.Name }}-0.{{ include "headrace.domain" . }}
        ca:
          secret:
            name: {{ include "headrace.tlsSecret" . | required "prometheus.credentialsSecret requires tls.secretName or tls.issuerRef" | quote }}
            key: ca.crt
      {{- else if include "headrace.tlsSecret" . }}
      tlsConfig: {insecureSkipVerify: true}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec: {{- include "headrace.rules" . | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels:
    {{- include "headrace.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  headrace.json: | {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
