{{- /* Idempotent pre-upgrade hook: decommissions nodes before a scale-down and expands volumes. */ -}}
{{- $tls := include "headrace.tlsSecret" . }}
{{- $name := printf "%s-prepare" .Release.Name }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $early := merge (dict "helm.sh/hook-weight" "-5") $hook }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
  annotations: {{- toYaml $early | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
  annotations: {{- toYaml $early | nindent 4 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ .Release.Name }}]
    verbs: [get, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
  annotations: {{- toYaml $early | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "headrace.labels" . | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
spec:
  backoffLimit: 2
  # Do not retry a rejected upgrade. The job's log gives the reason.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {containerName: prepare, operator: In, values: [2, 3]}
  template:
    metadata:
      # Omit the brokers' labels so that no Service selects this pod.
      labels: {headrace/prepares: {{ .Release.Name }}}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10644
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: prepare
          image: {{ include "headrace.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - kube
            - prepare
            - --name={{ .Release.Name }}
            - --namespace={{ .Release.Namespace }}
            - --replicas={{ .Values.replicas }}
            - --storage={{ .Values.storage.size }}
            - --admin={{ if $tls }}https://{{ end }}{{ .Release.Name }}-0.{{ include "headrace.domain" . }}:9644
          env:
            {{- include "headrace.env" . | nindent 12 }}
            - name: HEADRACE_NEXT_CONFIG
              value: | {{- include "headrace.config" . | nindent 16 }}
          {{- if $tls }}
            - {name: HEADRACE_CLIENT_CONFIG, value: /etc/headrace-admin/client.properties}
          volumeMounts:
            - {name: admin, mountPath: /etc/headrace-admin}
            - {name: tls, mountPath: /etc/headrace-tls}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      {{- if $tls }}
      volumes:
        - name: admin
          secret: {secretName: {{ .Release.Name }}-admin, optional: true}
        - name: tls
          secret: {secretName: {{ $tls }}, items: [{key: ca.crt, path: ca.crt}]}
      {{- end }}
