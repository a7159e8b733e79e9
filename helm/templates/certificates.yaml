{{- $name := include "holdfast.certificates" . }}
{{- if eq .Values.certificates.source "cert-manager" }}
{{- /* Certificates for all 9 possible members, so that scaling up restarts no pod. */ -}}
{{- range $member := untilStep 1 10 1 }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $member }}
  labels: {{- include "holdfast.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-{{ $member }}
  commonName: node {{ $member }}
  uris: ["holdfast://{{ include "holdfast.clusterId" $ }}/node/{{ $member }}"]
  usages: [digital signature, server auth, client auth]
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
  issuerRef: {{- toYaml $.Values.certificates.issuer | nindent 4 }}
{{- end }}
{{- end }}
