{{- if (.Values.ingress).enabled }}
{{- $name := include "streamhouse.name" . }}
{{- if not (and .Values.httpAPI.enabled .Values.tls.clientAnonymous) }}
{{- fail "ingress.enabled requires httpAPI.enabled and tls.clientAnonymous, because visitors sign in with a token or a password" }}
{{- end }}
{{- $host := required "set ingress.host" .Values.ingress.host }}
{{- $ca := required "set ingress.caSecret" .Values.ingress.caSecret }}
{{- /* The controller presents a key in this secret to the nodes, and every visitor would then act as its owner. */}}
{{- $withKeys := list (include "streamhouse.adminSecret" .) (include "streamhouse.nodeSecret" .) .Values.monitoring.serviceMonitor.secret }}
{{- if or (has $ca $withKeys) (dig "data" "tls.key" "" (lookup "v1" "Secret" .Release.Namespace $ca)) }}
{{- fail (printf "ingress.caSecret must contain only ca.crt: with the key in %s, every visitor would act as its owner" $ca) }}
{{- end }}
{{- $annotations := deepCopy .Values.ingress.annotations }}
{{- if hasKey $annotations "nginx.ingress.kubernetes.io/proxy-ssl-secret" }}
{{- fail "the annotation proxy-ssl-secret is set by the chart: use ingress.caSecret" }}
{{- end }}
{{- range $key, $value := include "streamhouse.nginx" . | fromYaml }}
{{- $annotations = merge $annotations (dict (print "nginx.ingress.kubernetes.io/" $key) $value) }}
{{- end -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  annotations:
    {{- toYaml $annotations | nindent 4 }}
  {{- include "streamhouse.metadata" . | nindent 2 }}
spec:
  ingressClassName: {{ quote .Values.ingress.className }}
  tls:
    - hosts: [{{ quote $host }}]
      {{- with .Values.ingress.tlsSecret }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          {{- /* The metrics and the profiles are not published. */}}
          {{- $paths := dict "/" "Exact" "/ui" "Prefix" "/api" "Prefix" }}
          {{- with .Values.httpAPI.pathPrefix }}
          {{- $paths = dict . "Prefix" }}
          {{- end }}
          {{- range $path, $type := $paths }}
          - path: {{ quote $path }}
            pathType: {{ $type }}
            backend:
              service: {name: {{ $name }}, port: {name: api}}
          {{- end }}
{{- end }}
