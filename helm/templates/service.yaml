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
