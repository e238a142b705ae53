{{/* Limited to 52 characters, because a StatefulSet appends 11 more to form a pod label. */}}
{{- define "streamhouse.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-streamhouse") (contains "streamhouse" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{/* The DNS name of the headless service. Each pod has a subdomain of it. */}}
{{- define "streamhouse.domain" -}}
{{ include "streamhouse.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "streamhouse.nodeName" -}}
node.{{ .Values.clusterName }}.streamhouse
{{- end }}

{{- define "streamhouse.release" -}}
app.kubernetes.io/name: streamhouse
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the node pods, but not the hook's pod. */}}
{{- define "streamhouse.nodes" -}}
{{ include "streamhouse.release" . }}
app.kubernetes.io/component: node
{{- end }}

{{/* The labels come last, so that a caller can append more. */}}
{{- define "streamhouse.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "streamhouse.release" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "streamhouse.nodeSecret" -}}
{{- if and .Values.tls.certManager.issuerRef.name (not .Values.tls.nodeSecret) -}}
{{ include "streamhouse.name" . }}-node
{{- else -}}
{{ required "set tls.nodeSecret or tls.certManager.issuerRef.name" .Values.tls.nodeSecret }}
{{- end -}}
{{- end }}

{{- define "streamhouse.adminSecret" -}}
{{- if and .Values.tls.certManager.issuerRef.name (not .Values.admin.secret) (not .Values.tls.clientCASecret) -}}
{{ include "streamhouse.name" . }}-admin
{{- else -}}
{{ .Values.admin.secret }}
{{- end -}}
{{- end }}

{{/* Pod settings shared by the nodes and the hook. */}}
{{- define "streamhouse.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "streamhouse.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Settings that the chart manages. They are the same for 3 or more replicas, so scaling restarts no pods. */}}
{{- define "streamhouse.settings" -}}
node-id: $(POD_NAME)
cluster-name: {{ .Values.clusterName | quote }}
data-dir: /data
admin-socket: /data/admin.sock
object-store: {{ required "set objectStore.url" .Values.objectStore.url | quote }}
advertise-addr: $(POD_NAME).{{ include "streamhouse.domain" . }}
grpc-addr: ":50051"
http-addr: ":8080"
http-api: {{ .Values.httpAPI.enabled }}
http-path-prefix: {{ .Values.httpAPI.pathPrefix | default "" | quote }}
raft-addr: ":7000"
gossip-addr: ":7946"
kafka-addr: {{ ternary ":9092" "" .Values.kafka.enabled | quote }}
join: {{ include "streamhouse.domain" . }}:7946
bootstrap-expect: {{ min 3 .Values.replicas }}
rejoin: true
zone: {{ .Values.zone | default "$(POD_ZONE)" | quote }}
tls-cert-file: /etc/streamhouse/node/tls.crt
tls-key-file: /etc/streamhouse/node/tls.key
tls-ca-file: /etc/streamhouse/node/ca.crt
tls-node-name: {{ include "streamhouse.nodeName" . }}
gossip-key-file: /etc/streamhouse/gossip/gossip.key
client-ca-file: "{{ if .Values.tls.clientCASecret }}/etc/streamhouse/client-ca/ca.crt{{ end }}"
client-anonymous: {{ .Values.tls.clientAnonymous }}
mirror-secrets-dir: "{{ if .Values.mirrorSecret }}/etc/streamhouse/mirror-secrets{{ end }}"
metrics-public: {{ .Values.monitoring.metricsPublic }}
initial-security: enforce
bootstrap-admin-file: /etc/streamhouse/bootstrap/admin
{{- end }}

{{/* The annotations for ingress-nginx, without their prefix. */}}
{{- define "streamhouse.nginx" -}}
backend-protocol: HTTPS
proxy-ssl-secret: {{ .Release.Namespace }}/{{ .Values.ingress.caSecret }}
proxy-ssl-name: {{ include "streamhouse.nodeName" . }}
proxy-ssl-verify: "on"
proxy-ssl-verify-depth: "3"
proxy-ssl-protocols: TLSv1.2 TLSv1.3
force-ssl-redirect: "true"
# The default of max-request-bytes.
proxy-body-size: 16m
# Only the node that created a session knows it.
affinity: cookie
affinity-mode: persistent
session-cookie-name: {{ include "streamhouse.name" . }}-node
session-cookie-path: {{ .Values.httpAPI.pathPrefix | default "/" }}
session-cookie-change-on-failure: "true"
{{- end }}
