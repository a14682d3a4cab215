{{/* `helm upgrade --reuse-values` omits the defaults of values that are newer than the release, so
     templates read those as `(.Values.rack).nodeLabel`, which tolerates a missing map. */}}

{{- define "headrace.selector" -}}
app.kubernetes.io/name: headrace
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "headrace.labels" -}}
{{ include "headrace.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- include "headrace.commonLabels" . }}
{{- end }}

{{/* Never add these to a selector or a claim template, which are immutable. */}}
{{- define "headrace.commonLabels" -}}
{{- with .Values.commonLabels }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{/* Helm reads numbers as floats, which rounds Kafka's "unlimited", 2^63 - 1, out of range. This
     restores it in indented JSON or YAML. */}}
{{- define "headrace.restoreInt64" -}}
{{- regexReplaceAll "(?m): 9223372036854776000(,?)$" . ": 9223372036854775807${1}" }}
{{- end }}

{{/* Each release evaluates the rules on its own series only, so that no alert fires twice. */}}
{{- define "headrace.rules" -}}
{{- $file := .Files.Get "files/alerts.yml" | fromYaml }}
{{- $scoped := printf "${1}{namespace=%q,kafka_cluster=%q}" .Release.Namespace .Release.Name }}
{{- range $file.groups }}
{{- range .rules }}
{{- $_ := set . "expr" (regexReplaceAll `\b(up|headrace_\w+)\b` .expr $scoped | replace "}{" ",") }}
{{- end }}
{{- end }}
{{- toYaml $file }}
{{- end }}

{{- define "headrace.image" -}}
{{- with .Values.image -}}
{{- if .digest }}{{ .repository }}@{{ .digest }}{{ else }}{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{/* Domain of the headless Service, which also resolves pods that are not ready. */}}
{{- define "headrace.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "headrace.tlsSecret" -}}
{{- if .Values.tls.secretName }}{{ .Values.tls.secretName }}{{ else if .Values.tls.issuerRef }}{{ .Release.Name }}-tls{{ end }}
{{- end }}

{{/* The source of a volume with the keytab, or nothing. */}}
{{- define "headrace.keytabSecret" -}}
{{- $secret := (.Values.kerberos).keytabSecret | default dict }}
{{- with $secret.name -}}
secretName: {{ . | quote }}
items: [{key: {{ $secret.key | default "krb5.keytab" | quote }}, path: krb5.keytab}]
defaultMode: 0440
{{- end }}
{{- end }}

{{/* Not empty if the brokers need their own service account. */}}
{{- define "headrace.hasServiceAccount" -}}
{{- if or (.Values.rack).nodeLabel (.Values.serviceAccount).create (.Values.serviceAccount).annotations }}true{{ end }}
{{- end }}

{{/* Address advertised to external clients. */}}
{{- define "headrace.externalHost" -}}
{{- if eq .Values.external.type "LoadBalancer" }}
{{- .Values.external.host | replace "{pod}" "${env:POD_NAME}" }}
{{- else if .Values.external.nodeHost }}
{{- .Values.external.nodeHost | replace "{node}" "${env:NODE_NAME}" }}
{{- else }}${env:HOST_IP}{{ end }}
{{- end }}

{{/* All nodes share one file. Per-node values come from environment variables. */}}
{{- define "headrace.config" -}}
{{- $name := printf "${env:POD_NAME}.%s" (include "headrace.domain" .) }}
{{- $tls := include "headrace.tlsSecret" . }}
{{- $replicated := ge (int .Values.replicas) 3 }}
{{- $http := dict "tls" (ne $tls "") "login" (ne $tls "") }}
{{- $listen := list }}
{{- $advertised := list }}
{{- if or (not $tls) .Values.tls.openPort }}
{{- $listen = append $listen (dict "name" "internal" "address" "any" "port" 9092) }}
{{- $advertised = append $advertised (dict "name" "internal" "address" $name "port" 9092) }}
{{- end }}
{{- if $tls }}
{{- $listen = append $listen (dict "name" "secure" "address" "any" "port" 9093 "security_protocol" "SASL_SSL") }}
{{- $advertised = append $advertised (dict "name" "secure" "address" $name "port" 9093) }}
{{- end }}
{{- if .Values.external.enabled }}
{{- $listen = append $listen (dict "name" "external" "address" "any" "port" 9094 "security_protocol" (ternary "SASL_SSL" "PLAINTEXT" (ne $tls ""))) }}
{{- $advertised = append $advertised (dict "name" "external" "address" (include "headrace.externalHost" .) "port" .Values.external.port) }}
{{- end }}
{{- $seeds := list }}
{{- range $i := until (ternary 3 1 $replicated) }}
{{- $seeds = append $seeds (dict "host" (printf "%s-%d.%s" $.Release.Name $i (include "headrace.domain" $)) "port" 33145) }}
{{- end }}
{{- /* Without authentication, bind the console to localhost. `kubectl port-forward` still works. */}}
{{- $config := dict
    "data_directory" "/var/lib/headrace/data"
    "rack" "${env:ZONE}"
    "shards" (int .Values.cpu)
    "seed_servers" $seeds
    "empty_seed_starts_cluster" (not $replicated)
    "rpc_server" (dict "address" "any" "port" 33145)
    "advertised_rpc_api" (dict "address" $name "port" 33145)
    "kafka_api" $listen
    "advertised_kafka_api" $advertised
    "admin" (merge (dict "address" "any" "port" 9644) $http)
    "schema_registry" (merge (dict "address" "any" "port" 8081) $http)
    "http_proxy" (merge (dict "address" "any" "port" 8082) $http)
    "console" (merge (dict "address" (ternary "any" "127.0.0.1" (ne $tls "")) "port" 8080) $http)
    "default_replication_factor" (ternary 3 1 $replicated)
    "min_insync_replicas" (ternary 2 1 $replicated)
    "developer_mode" true
}}
{{- if $tls }}
{{- $_ := set $config "tls" (dict "certificate" "/etc/headrace-tls/tls.crt" "key" "/etc/headrace-tls/tls.key" "ca" "/etc/headrace-tls/ca.crt") }}
{{- $_ := set $config "rpc_tls" .Values.tls.betweenNodes }}
{{- end }}
{{- if ((.Values.bucket).credentialsSecret).name }}
{{- $_ := set $config "storage_credentials_file" "/etc/headrace-bucket/credentials" }}
{{- end }}
{{- if ((.Values.kerberos).keytabSecret).name }}
{{- with .Values.kerberos }}
{{- $_ := set $config "kerberos" (dict
    "keytab" "/etc/headrace-kerberos/krb5.keytab"
    "realm" .realm
    "service_name" (.serviceName | default "kafka")
    "principal_to_local_rules" (.principalToLocalRules | default (list "DEFAULT"))
) }}
{{- end }}
{{- end }}
{{- dict "headrace" (mergeOverwrite $config (deepCopy .Values.config)) | toYaml | include "headrace.restoreInt64" }}
{{- end }}
