{{- /* Hooks that run before Helm changes anything. One validates the configuration, so that Helm reports an error
instead of a pod failing to start. Another creates the certificates, once. */ -}}
{{- $name := include "holdfast.name" . }}
{{- if .Values.check }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-check
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations: {{- include "holdfast.before" -10 | nindent 4 }}
data:
  holdfast.toml: |
    {{- include "holdfast.toml" . | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-check
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations: {{- include "holdfast.before" -5 | nindent 4 }}
spec:
  {{- include "holdfast.once" . | nindent 2 }}
      automountServiceAccountToken: false
      containers:
        - name: check
          {{- include "holdfast.image" . | nindent 10 }}
          args: [check, --elsewhere]
          env:
            - name: HOLDFAST_NODE__ID
              value: {{ include "holdfast.firstServing" . | quote }}
          securityContext: {{- include "holdfast.noPrivileges" . | nindent 12 }}
          volumeMounts:
            - name: configuration
              mountPath: /etc/holdfast
              readOnly: true
      volumes:
        - name: configuration
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: {{ $name }}-check
              {{- if (.Values.web).tlsSecret }}
              {{- include "holdfast.webCertificateSource" . | nindent 14 }}
              {{- end }}
              {{- with .Values.secrets }}
              - secret:
                  name: {{ . }}
                  # If the Secret is missing, the check reports which file it cannot read.
                  optional: true
              {{- end }}
{{- end }}
{{- if eq .Values.certificates.source "job" }}
{{- $secrets := include "holdfast.certificates" . }}
{{- $rules := list
  (dict "apiGroups" (list "") "resources" (list "secrets") "verbs" (list "create"))
  (dict "apiGroups" (list "") "resources" (list "secrets") "resourceNames" (list $secrets (printf "%s-ca" $secrets)) "verbs" (list "get")) }}
{{- include "holdfast.account" (dict "for" "certificates" "rules" $rules "root" .) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-certificates
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations: {{- include "holdfast.before" 0 | nindent 4 }}
spec:
  {{- include "holdfast.once" . | nindent 2 }}
      serviceAccountName: {{ $name }}-certificates
      containers:
        - name: certificates
          {{- include "holdfast.image" . | nindent 10 }}
          args: [cluster, secrets, {{ include "holdfast.certificates" . }}, --id={{ include "holdfast.clusterId" . }}]
          securityContext: {{- include "holdfast.noPrivileges" . | nindent 12 }}
{{- end }}
{{- with .Values.lostNodes }}
{{- $pods := list }}
{{- $claims := list }}
{{- range until 9 }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- $claims = append $claims (printf "data-%s-%d" $name .) }}
{{- end }}
{{- $rules := list
  (dict "apiGroups" (list "") "resources" (list "pods") "resourceNames" $pods "verbs" (list "get" "delete"))
  (dict "apiGroups" (list "") "resources" (list "persistentvolumeclaims") "resourceNames" $claims "verbs" (list "get" "delete")) }}
{{- $clusterRules := list
  (dict "apiGroups" (list "") "resources" (list "nodes") "resourceNames" . "verbs" (list "get"))
  (dict "apiGroups" (list "") "resources" (list "persistentvolumes") "verbs" (list "get")) }}
{{- include "holdfast.account" (dict "for" "lost" "rules" $rules "clusterRules" $clusterRules "root" $) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-lost
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
  annotations: {{- include "holdfast.before" 0 | nindent 4 }}
spec:
  {{- include "holdfast.once" $ | nindent 2 }}
      serviceAccountName: {{ $name }}-lost
      containers:
        - name: lost
          {{- include "holdfast.image" $ | nindent 10 }}
          args: {{- concat (list "cluster" "lost" $name) . | toYaml | nindent 12 }}
          securityContext: {{- include "holdfast.noPrivileges" $ | nindent 12 }}
{{- end }}
