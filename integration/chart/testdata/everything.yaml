replicas: 5
image: {repository: team/streamhouse, tag: "1.0", pullSecrets: [{name: pull}]}
clusterName: prod
clusterDomain: example.test
storage: {size: 1Ti, className: fast}
objectStore: {url: "s3://logs/prod?region=eu-west-1&path_style=true"}
tls:
  gossipSecret: gossip
  clientAnonymous: true
  certManager: {issuerRef: {name: ca, kind: Issuer}, dnsNames: ["*.example.test"]}
admin: {name: operator}
kafka: {enabled: true}
httpAPI: {enabled: true}
settings: {shards: 12, cache-bytes: 1073741824, kafka-partitions: 0}
extraEnv: [{name: GOGC, value: "200"}]
resources: {limits: {memory: 10Gi}}
zone: a
nodeSelector: {disk: ssd}
tolerations: [{key: logs, operator: Exists}]
priorityClassName: high
podAnnotations: {team: logs}
serviceAccount: {annotations: {role: logs}}
networkPolicy: {clients: [{namespaceSelector: {matchLabels: {team: shop}}}]}
monitoring:
  labels: {release: prometheus}
  serviceMonitor: {enabled: true, secret: prometheus}
  rules: {enabled: true}
  dashboards: {enabled: true}
