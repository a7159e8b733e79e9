# The members find each other through this headless Service. L2TP has no Service: LACs connect directly to the nodes,
# because connection tracking would pin each LAC to one node.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.name" . }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - name: members
      port: 1710
    - name: http
      port: 9701
{{- if (.Values.web).tlsSecret }}
---
# The console and the HTTP API. Any ready member answers for the whole cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "holdfast.name" . }}-web
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  type: {{ .Values.web.serviceType | default "ClusterIP" }}
  {{- if ne (.Values.web.serviceType | default "ClusterIP") "ClusterIP" }}
  # Keeps the client's address, for the audit log and the limits on failed logins.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "holdfast.selector" . | nindent 4 }}
  ports:
    - name: https
      port: 443
      targetPort: web
{{- end }}
