{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "streamhouse.name" . }}
  {{- include "streamhouse.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "streamhouse.nodes" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The HTTP port is included because the preStop hook checks whether the other nodes are ready.
    - ports: [{port: 7000}, {port: 7946}, {port: 7946, protocol: UDP}, {port: 8080}]
      from:
        - podSelector:
            matchLabels:
              {{- include "streamhouse.nodes" . | nindent 14 }}
    - ports: [{port: 50051}{{ if .Values.kafka.enabled }}, {port: 9092}{{ end }}{{ if .Values.httpAPI.enabled }}, {port: 8080}{{ end }}]
      from:
        # The scale-down hook, and commands that run in the node pods.
        - podSelector:
            matchLabels:
              {{- include "streamhouse.release" . | nindent 14 }}
        {{- range .Values.networkPolicy.clients }}
        - {{ toJson . }}
        {{- end }}
    {{- with .Values.networkPolicy.monitoringNamespace }}
    - ports: [{port: 8080}]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote . }}
    {{- end }}
    {{- if (.Values.ingress).enabled }}
    - ports: [{port: 8080}]
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote .Values.ingress.controllerNamespace }}
    {{- end }}
{{- end }}
