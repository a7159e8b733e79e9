{{- define "holdfast.name" -}}
{{ .Release.Name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "holdfast.selector" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "holdfast.labels" -}}
{{ include "holdfast.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{- define "holdfast.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- with .Values.image }}
image: {{ ternary (printf "%s@%s" .repository .digest) (printf "%s:%s" .repository $tag) (ne .digest "") | quote }}
{{- end }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "holdfast.certificates" -}}
{{ .Values.certificates.secret | default (printf "%s-certificates" (include "holdfast.name" .)) }}
{{- end }}

{{- define "holdfast.clusterId" -}}
{{ .Values.certificates.clusterId | default (printf "%s.%s" .Release.Namespace (include "holdfast.name" .)) | trunc 64 }}
{{- end }}

{{- define "holdfast.isAnycast" -}}
{{- if (.Values.config.anycast).addresses }}true{{ end }}
{{- end }}

{{- /* A user who is not root, and nothing that a container could gain. */ -}}
{{- define "holdfast.podSecurity" -}}
runAsUser: 1701
runAsGroup: 1701
fsGroup: 1701
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- define "holdfast.noPrivileges" -}}
runAsNonRoot: true
readOnlyRootFilesystem: true
allowPrivilegeEscalation: false
capabilities:
  drop: [ALL]
{{- end }}

{{- /* The head of a Job that runs once; the rest of its pod's spec follows. */ -}}
{{- define "holdfast.once" -}}
backoffLimit: 0
activeDeadlineSeconds: 240
template:
  metadata:
    labels:
      app.kubernetes.io/component: before
  spec:
    restartPolicy: Never
    enableServiceLinks: false
    {{- with .Values.imagePullSecrets }}
    imagePullSecrets: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with .Values.nodeSelector }}
    nodeSelector: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with .Values.tolerations }}
    tolerations: {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with .Values.lostNodes }}
    # Avoid the lost nodes: Kubernetes takes a while to notice that they are down.
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
            - matchFields:
                {{- range . }}
                - key: metadata.name
                  operator: NotIn
                  values: [{{ . | quote }}]
                {{- end }}
    {{- end }}
    securityContext: {{- include "holdfast.podSecurity" . | nindent 6 }}
{{- end }}

{{/* Not empty if the configuration uses L2TPv3 over IP protocol 115, or Ethernet pseudowires. */}}
{{- define "holdfast.usesRawSockets" -}}
{{- if .Values.config.pseudowire }}yes{{ end -}}
{{- if dig "l2tp" "over_ip" true .Values.config -}}
{{- range .Values.config.lac }}{{ if has "3" (toStrings (.versions | default list)) }}yes{{ end }}{{ end -}}
{{- end -}}
{{- range .Values.config.site }}{{ if eq (.transport | default "udp") "ip" }}yes{{ end }}{{ end -}}
{{- end }}
