{{- $name := include "streamhouse.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "streamhouse.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # New pods must start together, because none becomes ready alone. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  # kubectl scale bypasses the hook. Retaining the volumes lets the cluster recover when it is scaled up again.
  persistentVolumeClaimRetentionPolicy: {whenScaled: Retain, whenDeleted: Retain}
  selector:
    matchLabels:
      {{- include "streamhouse.nodes" . | nindent 6 }}
  template:
    metadata:
      labels: {{ merge (include "streamhouse.nodes" . | fromYaml) .Values.podLabels | toJson }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "streamhouse.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      # A node takes at most 45 seconds to shut down after the preStop hook.
      terminationGracePeriodSeconds: {{ add .Values.mayStopSeconds 60 }}
      {{- if .Values.onePerHost }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "streamhouse.nodes" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "streamhouse.nodes" . | nindent 14 }}
      containers:
        - name: streamhouse
          {{- include "streamhouse.container" . | nindent 10 }}
          args: [server]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- include "streamhouse.env" . | nindent 12 }}
          {{- with .Values.objectStore.secret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: grpc, containerPort: 50051}
            - {name: http, containerPort: 8080}
            - {name: raft, containerPort: 7000}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
            {{- if .Values.kafka.enabled }}
            - {name: kafka, containerPort: 9092}
            {{- end }}
          # No startup probe is needed, because the HTTP server starts before the logs are read.
          livenessProbe:
            httpGet: {path: /live, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
          # A pod becomes ready before its replicas have caught up, so the next pod must wait for them before it stops.
          lifecycle:
            preStop:
              exec:
                command: [/streamhouse, health, --may-stop, --timeout, {{ int .Values.mayStopSeconds }}s]
          resources: {{ toJson .Values.resources }}
          # Mount whole directories, because Kubernetes never updates a file that is mounted with subPath.
          volumeMounts:
            {{- include "streamhouse.mounts" . | nindent 12 }}
      volumes:
        {{- include "streamhouse.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
