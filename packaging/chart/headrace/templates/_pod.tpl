{{/* Environment variables referenced by the configuration file. */}}
{{- define "headrace.env" -}}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
# Kubernetes 1.35 and newer set the zone label on pods. On older versions ZONE is empty.
- {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
{{- end }}

{{- define "headrace.pod" -}}
{{- $tls := include "headrace.tlsSecret" . -}}
metadata:
  labels: {{- include "headrace.selector" . | nindent 4 }}
  annotations:
    # Nodes read their configuration at startup, so a change must restart the pods.
    headrace/config: {{ include "headrace.config" . | sha256sum | trunc 16 | quote }}
spec:
  # Allows time to obtain the restart permit and transfer partition leadership.
  terminationGracePeriodSeconds: 330
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10644
    runAsGroup: 10644
    fsGroup: 10644
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  topologySpreadConstraints:
    # One pod per host if there are enough hosts.
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      labelSelector:
        matchLabels: {{- include "headrace.selector" . | nindent 10 }}
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "headrace.selector" . | nindent 10 }}
  {{- if and .Values.external.enabled (eq .Values.external.type "NodePort") }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "headrace.selector" . | nindent 14 }}
  {{- end }}
  containers:
    - name: headrace
      image: {{ include "headrace.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      env:
        - {name: HEADRACE_CONFIG, value: /etc/headrace-config/headrace.yaml}
        {{- if $tls }}
        # A new cluster denies all clients until `headrace security init` has created a superuser.
        - {name: HEADRACE_INITIAL_AUTHORIZATION, value: "on"}
        {{- end }}
        {{- include "headrace.env" . | nindent 8 }}
      ports:
        - {name: kafka, containerPort: 9092}
        - {name: kafka-tls, containerPort: 9093}
        - {name: external, containerPort: 9094}
        - {name: rpc, containerPort: 33145}
        - {name: admin, containerPort: 9644}
        - {name: console, containerPort: 8080}
        - {name: registry, containerPort: 8081}
        - {name: proxy, containerPort: 8082}
      resources:
        requests: {cpu: {{ .Values.cpu }}, memory: {{ .Values.memory }}}
        limits: {memory: {{ .Values.memory }}}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      lifecycle:
        preStop:
          exec: {command: [/usr/bin/headrace, node, leave, --timeout, "280"]}
      startupProbe:
        httpGet: &live {path: /v1/status/live, port: admin, scheme: {{ ternary "HTTPS" "HTTP" (ne $tls "") }}}
        periodSeconds: 2
        failureThreshold: 60
      livenessProbe:
        httpGet: *live
        timeoutSeconds: 5
        failureThreshold: 6
      # A rolling update proceeds only after this node has caught up.
      readinessProbe:
        httpGet: {path: /v1/status/caught_up, port: admin, scheme: {{ ternary "HTTPS" "HTTP" (ne $tls "") }}}
        periodSeconds: 5
        timeoutSeconds: 5
      volumeMounts:
        - {name: data, mountPath: /var/lib/headrace}
        - {name: config, mountPath: /etc/headrace-config}
        - {name: tmp, mountPath: /tmp}
        {{- if $tls }}
        - {name: tls, mountPath: /etc/headrace-tls}
        {{- end }}
  volumes:
    - name: config
      projected:
        sources:
          - configMap: {name: {{ .Release.Name }}-config}
          # Optional CLI credentials: client.properties and password.
          - secret: {name: {{ .Release.Name }}-admin, optional: true}
    - name: tmp
      emptyDir: {sizeLimit: 256Mi}
    {{- if $tls }}
    - name: tls
      secret: {secretName: {{ $tls }}, defaultMode: 0440}
    {{- end }}
{{- end }}
