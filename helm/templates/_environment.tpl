{{- /* What each pod knows of itself: one file serves all members. */ -}}
{{- define "holdfast.environment" -}}
- name: POD_IP
  valueFrom:
    fieldRef:
      fieldPath: status.podIP
- name: HOLDFAST_NODE__NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: HOLDFAST_NODE__ID
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: HOLDFAST_CLUSTER__LISTEN
  value: $(POD_IP):1710
- name: HOLDFAST_HTTP__LISTEN
  value: $(POD_IP):9701
{{- if (.Values.web).tlsSecret }}
- name: HOLDFAST_WEB__LISTEN
  value: $(POD_IP):9702
{{- end }}
{{- if include "holdfast.isAnycast" . }}
- name: HOLDFAST_ANYCAST__ROUTER_ID
  value: $(POD_IP)
{{- end }}
{{- end }}

{{- define "holdfast.certificateSources" -}}
{{- if eq .Values.certificates.source "cert-manager" }}
{{- range $member := untilStep 1 10 1 }}
- secret:
    name: {{ include "holdfast.certificates" $ }}-{{ $member }}
    {{- if gt $member 1 }}
    optional: true
    {{- end }}
    items:
      {{- if eq $member 1 }}
      - key: ca.crt
        path: ca.pem
      {{- end }}
      - key: tls.crt
        path: node-{{ $member }}.pem
      - key: tls.key
        path: node-{{ $member }}.key
{{- end }}
{{- else }}
- secret:
    name: {{ include "holdfast.certificates" . }}
{{- end }}
{{- end }}

{{- /* The certificate of the console and the HTTP API. If the Secret is missing, the daemon says which file it cannot read. */ -}}
{{- define "holdfast.webCertificateSource" -}}
- secret:
    name: {{ .Values.web.tlsSecret }}
    optional: true
    items:
      - key: tls.crt
        path: web-tls.pem
      - key: tls.key
        path: web-tls.key
{{- end }}
