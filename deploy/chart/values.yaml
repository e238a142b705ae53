# See docs/operating/kubernetes.md for the commands that create the secrets.

# Number of nodes: 1, or at least 3. The chart cannot scale a cluster down to fewer than 3. Each node that you add brings
# two shards, and the cluster balances its load over them.
replicas: 3

image:
  # Repository of an image built from deploy/Dockerfile.
  repository: streamhouse
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Prefix for resource names. Defaults to the release name, with "-streamhouse" appended unless the name contains it.
# helm upgrade cannot change fullnameOverride, clusterName or storage.
fullnameOverride: ""
clusterName: streamhouse
storage:
  # The logs use up to 8 GiB (log-max-bytes). A node that was removed and has rejoined keeps its old logs, which can use
  # as much again. See docs/operating/kubernetes.md for how to expand the volumes.
  size: 20Gi
  className: ""

clusterDomain: cluster.local

objectStore:
  # Required: s3://BUCKET/PREFIX?region=..., gs://BUCKET/PREFIX or azblob://CONTAINER/PREFIX?account=...
  url: ""
  # Name of a secret with environment variables: AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AZURE_STORAGE_KEY. Not
  # needed if the service account has a cloud identity.
  secret: ""
  # Name of a secret with key.json, the key of a Google service account. Not needed with Workload Identity.
  googleKeySecret: ""

tls:
  # Required. Name of a secret with gossip.key.
  gossipSecret: ""
  # Name of a secret with the nodes' tls.crt, tls.key and ca.crt. Required unless you use cert-manager.
  nodeSecret: ""
  # Name of a secret with ca.crt, if a different CA signs the client certificates.
  clientCASecret: ""
  # Also accept clients that have a password or a token instead of a certificate.
  clientAnonymous: false
  certManager:
    # If issuerRef.name is set, cert-manager issues every certificate for which no secret is given. The issuer must
    # populate ca.crt. Anyone who can use the issuer can act as a node or as an administrator.
    issuerRef: {}
    # Additional DNS names that clients use to reach the nodes.
    dnsNames: []

admin:
  # User name of the first administrator. It must match the common name of the administrator's certificate.
  name: admin
  # Name of a secret with the administrator's tls.crt and tls.key. The scale-down hook requires it.
  secret: ""

kafka:
  # Listen for Kafka clients on port 9092.
  enabled: false

httpAPI:
  # Serve the JSON API and the console on port 8080, and open that port to networkPolicy.clients.
  enabled: false
  # Path below which a proxy or the Ingress publishes them, such as /streamhouse.
  pathPrefix: ""

ingress:
  # Publish the console and the JSON API through ingress-nginx. Requires httpAPI.enabled and tls.clientAnonymous.
  enabled: false
  className: nginx
  # Required. The DNS name that browsers use.
  host: ""
  # Name of a secret with the tls.crt and tls.key of that host. Defaults to the controller's own certificate.
  tlsSecret: ""
  # Required. Name of a secret with only the ca.crt that signed the nodes' certificate.
  caSecret: ""
  # Namespace of the controller. The network policy lets its pods connect to the HTTP port.
  controllerNamespace: ingress-nginx
  # Additional annotations, which override those of the chart.
  annotations: {}

# Name of a secret with the files that mirrors need to log in at their sources. See docs/operating/mirror-secrets.md.
mirrorSecret: ""

# Additional node settings from docs/reference/configuration.md, such as {cache-bytes: 1GiB}. Setting shards fixes the
# number of shards of a new cluster, so that it does not grow with replicas.
settings:
  log-format: json
# Additional environment variables, such as OTEL_EXPORTER_OTLP_ENDPOINT.
extraEnv: []

resources:
  requests: {cpu: "1", memory: 2Gi}
  # A node keeps its heap below 90% of the memory limit, also after a resize. That must cover cache-bytes, merge-memory and the
  # other settings in docs/operating/sizing.md.
  limits: {memory: 3Gi}

# Maximum time that a terminating pod waits until the cluster can tolerate its loss. After that, it stops anyway.
mayStopSeconds: 300

scaleDown:
  # Before each upgrade and rollback, validate the new settings and decommission the nodes in excess of replicas.
  enabled: true
  timeoutSeconds: 1800

# Zone of all pods. Defaults to each pod's topology label, which Kubernetes 1.35 and later set.
zone: ""
# Schedule at most one pod per host. Disable this only to try the chart on fewer hosts.
onePerHost: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
# Additional labels of the nodes' pods. Azure Workload Identity requires azure.workload.identity/use: "true".
podLabels: {}

serviceAccount:
  annotations: {}

networkPolicy:
  enabled: true
  # Peers that can connect to the gRPC and Kafka ports. Defaults to all pods in this namespace. An empty list allows no
  # clients.
  clients:
    - podSelector: {}
  # Namespace whose pods can connect to the HTTP port.
  monitoringNamespace: monitoring

monitoring:
  # Serve /metrics without authentication.
  metricsPublic: false
  # Labels for the ServiceMonitor and the PrometheusRule, so that Prometheus selects them.
  labels: {}
  serviceMonitor:
    enabled: false
    interval: 10s
    # Name of a secret with tls.crt and tls.key of a user who can describe the cluster. Required unless metricsPublic is
    # set.
    secret: ""
  rules:
    enabled: false
  dashboards:
    enabled: false
    labels:
      grafana_dashboard: "1"
