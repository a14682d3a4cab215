{{- /* Checks that involve more than one value. values.schema.json has the others. */ -}}

{{- if and .Values.external.enabled (not .Values.external.allowPlaintext) }}
{{- range ((fromYaml (include "headrace.config" .)).headrace).kafka_api }}
{{- if and (eq (int .port) 9094) (not (hasSuffix "SSL" (.security_protocol | default ""))) }}
{{- fail "external.enabled would expose Kafka without TLS; set tls.secretName or tls.issuerRef, or external.allowPlaintext=true on a trusted network" }}
{{- end }}
{{- end }}
{{- end }}

{{- if and (.Values.serviceAccount).annotations (.Values.podTemplate.spec).serviceAccountName }}
{{- fail "serviceAccount.annotations does not apply to podTemplate.spec.serviceAccountName; annotate that account instead" }}
{{- end }}

{{- if ((.Values.kerberos).keytabSecret).name }}
{{- if not (include "headrace.tlsSecret" .) }}
{{- fail "kerberos.keytabSecret requires tls.secretName or tls.issuerRef" }}
{{- end }}
{{- if not .Values.kerberos.realm }}
{{- fail "kerberos.keytabSecret requires kerberos.realm, such as EXAMPLE.COM" }}
{{- end }}
{{- end }}

{{- with .Values.security }}
{{- if .superuserSecret }}
{{- if not (include "headrace.tlsSecret" $) }}
{{- fail "security.superuserSecret requires tls.secretName or tls.issuerRef" }}
{{- end }}
{{- range concat (keys (.users | default dict)) (.absent | default list) }}
{{- if regexMatch "^((?i)user:)?admin$" . }}
{{- fail "security.superuserSecret manages the user admin; remove it from security.users and security.absent" }}
{{- end }}
{{- end }}
{{- if hasKey ($.Values.clusterProperties | default dict) "super.users" }}
{{- fail "super.users in clusterProperties could lock out the chart's jobs; use security.superusers" }}
{{- end }}
{{- end }}
{{- end }}
