# The bootstrap address for clients, which then discover the individual pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "streamhouse.name" . }}
  {{- include "streamhouse.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "streamhouse.nodes" . | nindent 4 }}
  ports:
    - {name: grpc, port: 50051, targetPort: grpc, appProtocol: tls}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092, targetPort: kafka, appProtocol: tls}
    {{- end }}
    {{- if .Values.httpAPI.enabled }}
    # The port is not named http, so that the ServiceMonitor does not scrape it.
    - {name: api, port: 8080, targetPort: http, appProtocol: https}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "streamhouse.name" . }}-nodes
  {{- include "streamhouse.metadata" . | nindent 2 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # Nodes must discover each other before they can become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "streamhouse.nodes" . | nindent 4 }}
  ports:
    - {name: http, port: 8080, targetPort: http, appProtocol: https}
