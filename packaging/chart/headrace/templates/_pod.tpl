{{/* Fields that the containers of brokers and jobs share. */}}
{{- define "headrace.container" -}}
image: {{ include "headrace.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "headrace.pod" -}}
{{- $pod := include "headrace.defaultPod" . | fromYaml }}
{{- include "headrace.merge" (list $pod (deepCopy .Values.podTemplate)) }}
{{- toYaml $pod }}
{{- end }}

{{- define "headrace.defaultPod" -}}
{{- $tls := include "headrace.tlsSecret" . }}
{{- $rackLabel := (.Values.rack).nodeLabel }}
{{- $superuser := (.Values.security).superuserSecret }}
{{- $bucketSecret := (.Values.bucket).credentialsSecret | default dict }}
{{- $keytab := include "headrace.keytabSecret" . }}
{{- $krb5 := (.Values.kerberos).configMap }}
{{- $fixedUser := not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
{{- if kindIs "bool" .Values.fixedUser }}{{ $fixedUser = .Values.fixedUser }}{{ end -}}
metadata:
  labels: {{- include "headrace.selector" . | nindent 4 }}
    {{- include "headrace.commonLabels" . | nindent 4 }}
  annotations:
    # The configuration is part of the pod, so a container that restarts in the middle of a rollout
    # reads the one that belongs to its image.
    headrace/node-config: {{ include "headrace.config" . | toJson }}
    {{- with (.Values.serviceAccount).annotations }}
    # A cloud injects the identity only when it creates the pod.
    headrace/service-account: {{ toJson . | sha256sum | trunc 16 | quote }}
    {{- end }}
spec:
  # Allows time to obtain the restart permit and transfer partition leadership.
  terminationGracePeriodSeconds: 330
  automountServiceAccountToken: {{ not (empty $rackLabel) }}
  {{- if include "headrace.hasServiceAccount" . }}
  serviceAccountName: {{ .Release.Name }}
  {{- end }}
  enableServiceLinks: false
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- if $fixedUser }}
    runAsUser: 10644
    runAsGroup: 10644
    fsGroup: 10644
    {{- end }}
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  topologySpreadConstraints:
    # One pod per host if there are enough hosts.
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      nodeTaintsPolicy: Honor
      whenUnsatisfiable: DoNotSchedule
      labelSelector:
        matchLabels: {{- include "headrace.selector" . | nindent 10 }}
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      nodeTaintsPolicy: Honor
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
      {{- include "headrace.container" . | nindent 6 }}
      {{- if or $rackLabel $superuser }}
      args:
        - kube
        - start
        - --name={{ .Release.Name }}
        {{- if $rackLabel }}
        - --rack-label={{ $rackLabel }}
        - --host=$(NODE_NAME)
        {{- end }}
        {{- if $superuser }}
        - --password-file=/etc/headrace-config/password
        {{- end }}
      {{- end }}
      env:
        - {name: HEADRACE_CONFIG, value: /etc/headrace-config/headrace.yaml}
        {{- if $tls }}
        # A new cluster denies all clients until it has a superuser.
        - {name: HEADRACE_INITIAL_AUTHORIZATION, value: "on"}
        {{- end }}
        {{- if $superuser }}
        - {name: HEADRACE_CLIENT_CONFIG, value: /run/headrace/client.properties}
        {{- end }}
        {{- if .Values.connectSecret }}
        - {name: HEADRACE_CONNECT_CONFIG, value: /etc/headrace-connect/connect.yaml}
        {{- end }}
        {{- if $krb5 }}
        - {name: KRB5_CONFIG, value: /etc/headrace-krb5/krb5.conf}
        {{- end }}
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
        # Kubernetes 1.35 and newer set this label on pods. `kube start --rack-label` overrides it.
        - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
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
      lifecycle:
        preStop:
          exec: {command: [/usr/bin/headrace, node, drain, --timeout, "280"]}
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
        - {name: run, mountPath: /run/headrace}
        {{- if .Values.connectSecret }}
        - {name: connect, mountPath: /etc/headrace-connect}
        {{- end }}
        {{- if $bucketSecret.name }}
        # Without subPath, which would not receive rotated keys.
        - {name: bucket, mountPath: /etc/headrace-bucket}
        {{- end }}
        {{- if $keytab }}
        - {name: keytab, mountPath: /etc/headrace-kerberos}
        {{- end }}
        {{- if $krb5 }}
        - {name: krb5, mountPath: /etc/headrace-krb5}
        {{- end }}
        {{- if $tls }}
        - {name: tls, mountPath: /etc/headrace-tls}
        {{- end }}
  volumes:
    - name: config
      projected:
        sources:
          - downwardAPI:
              items:
                - {path: headrace.yaml, fieldRef: {fieldPath: "metadata.annotations['headrace/node-config']"}}
          {{- if $superuser }}
          - secret: {name: {{ $superuser | quote }}, items: [{key: password, path: password}]}
          {{- else }}
          # Optional CLI credentials: client.properties and password.
          - secret: {name: {{ .Release.Name }}-admin, optional: true}
          {{- end }}
    {{- with .Values.connectSecret }}
    - name: connect
      # Brokers must start without it.
      secret: {secretName: {{ . | quote }}, defaultMode: 0440, optional: true}
    {{- end }}
    {{- with $bucketSecret.name }}
    - name: bucket
      # Brokers must start without it.
      secret:
        secretName: {{ . | quote }}
        items: [{key: {{ $bucketSecret.key | default "credentials" | quote }}, path: credentials}]
        defaultMode: 0440
        optional: true
    {{- end }}
    {{- with $keytab }}
    - name: keytab
      secret: {{- . | nindent 8 }}
    {{- end }}
    {{- with $krb5 }}
    - name: krb5
      configMap: {name: {{ . | quote }}}
    {{- end }}
    - name: run
      emptyDir: {medium: Memory, sizeLimit: 1Mi}
    - name: tmp
      emptyDir: {sizeLimit: 256Mi}
    {{- if $tls }}
    - name: tls
      secret: {secretName: {{ $tls }}, defaultMode: 0440}
    {{- end }}
{{- end }}
