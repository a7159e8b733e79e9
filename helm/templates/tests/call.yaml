{{- if .Values.test.user }}
{{- $name := include "holdfast.name" . }}
{{- $address := (.Values.config.anycast).addresses | default (list (printf "%s-0.%s" $name $name)) | first }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-call
  # This pod is not a member and may run next to one, so it must not have the members' labels.
  labels:
    app.kubernetes.io/component: call
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  # Run on a node that has a member: other nodes may have no route to the anycast address.
  affinity:
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "holdfast.selector" . | nindent 14 }}
  securityContext: {{- include "holdfast.podSecurity" . | nindent 4 }}
  containers:
    - name: call
      {{- include "holdfast.image" . | nindent 6 }}
      args:
        - call
        - {{ $address | quote }}
        - {{ printf "--user=%s" .Values.test.user | quote }}
        - --password-file=/etc/holdfast/{{ .Values.test.passwordKey }}
        {{- with .Values.test.lacSecretKey }}
        - --secret-file=/etc/holdfast/{{ . }}
        {{- end }}
        {{- range .Values.test.ping }}
        - --ping={{ . }}
        {{- end }}
      securityContext: {{- include "holdfast.noPrivileges" . | nindent 8 }}
      {{- with .Values.secrets }}
      volumeMounts:
        - name: secrets
          mountPath: /etc/holdfast
          readOnly: true
      {{- end }}
  {{- with .Values.secrets }}
  volumes:
    - name: secrets
      secret:
        secretName: {{ . }}
        defaultMode: 0440
  {{- end }}
{{- end }}
