{{- /* Kubernetes has policy/v1 from 1.21 on. */ -}}
apiVersion: {{ .Capabilities.APIVersions.Has "policy/v1" | ternary "policy/v1" "policy/v1beta1" }}
kind: PodDisruptionBudget
metadata:
  name: {{ include "holdfast.name" . }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  {{- /* Two members lose their quorum if either is evicted. */}}
  maxUnavailable: {{ eq (int .Values.replicas) 2 | ternary 0 1 }}
  selector:
    matchLabels: {{- include "holdfast.selector" . | nindent 6 }}
