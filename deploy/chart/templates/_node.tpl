{{/* The environment and files of a node. The hook uses the same ones to validate new settings. */}}

{{/* Must be included after POD_NAME, because the settings refer to it. */}}
{{- define "streamhouse.env" -}}
{{- $settings := include "streamhouse.settings" . | fromYaml }}
{{- range $key, $value := .Values.settings }}
{{- if hasKey $settings $key }}
{{- fail (printf "settings.%s is set by the chart: see values.yaml" $key) }}
{{- end }}
{{- $_ := set $settings $key $value }}
{{- end -}}
- name: POD_ZONE
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
# Used by the preStop hook and by kubectl exec.
- name: STREAMHOUSE_ADDR
  value: unix:/data/admin.sock
{{- range $key, $value := $settings }}
{{- /* toJson keeps large numbers out of scientific notation. */}}
{{- with ternary $value (toJson $value) (kindIs "string" $value) }}
- name: STREAMHOUSE_{{ $key | upper | replace "-" "_" }}
  value: {{ quote . }}
{{- end }}
{{- end }}
{{- if .Values.objectStore.googleKeySecret }}
- name: GOOGLE_APPLICATION_CREDENTIALS
  value: /etc/streamhouse/google/key.json
{{- end }}
{{- range .Values.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "streamhouse.mounts" -}}
- {name: data, mountPath: /data}
- {name: node, mountPath: /etc/streamhouse/node, readOnly: true}
- {name: gossip, mountPath: /etc/streamhouse/gossip, readOnly: true}
- {name: bootstrap, mountPath: /etc/streamhouse/bootstrap, readOnly: true}
{{- if .Values.tls.clientCASecret }}
- {name: client-ca, mountPath: /etc/streamhouse/client-ca, readOnly: true}
{{- end }}
{{- if .Values.objectStore.googleKeySecret }}
- {name: google, mountPath: /etc/streamhouse/google, readOnly: true}
{{- end }}
{{- if .Values.mirrorSecret }}
- {name: mirror-secrets, mountPath: /etc/streamhouse/mirror-secrets, readOnly: true}
{{- end }}
{{- end }}

{{/* All volumes except the data volume. */}}
{{- define "streamhouse.volumes" -}}
- name: node
  secret:
    secretName: {{ include "streamhouse.nodeSecret" . | quote }}
    defaultMode: 0440
- name: gossip
  secret:
    secretName: {{ required "set tls.gossipSecret" .Values.tls.gossipSecret | quote }}
    defaultMode: 0440
- name: bootstrap
  configMap:
    name: {{ include "streamhouse.name" . }}-bootstrap
{{- with .Values.tls.clientCASecret }}
- name: client-ca
  secret:
    secretName: {{ quote . }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end }}
{{- with .Values.objectStore.googleKeySecret }}
- name: google
  secret:
    secretName: {{ quote . }}
    defaultMode: 0440
    items: [{key: key.json, path: key.json}]
{{- end }}
{{- with .Values.mirrorSecret }}
- name: mirror-secrets
  secret:
    secretName: {{ quote . }}
    defaultMode: 0440
    # The nodes must still start if the secret is deleted after a migration.
    optional: true
{{- end }}
{{- end }}
