# Node configuration; see "man streamhouse-server". To validate it, run:
#   streamhouse server --config /etc/streamhouse/node.yaml --check
# Unchanged, this file bootstraps a single-node cluster on loopback. For a larger cluster, fill in the settings below
# before the first start.
data-dir: /var/lib/streamhouse

#grpc-addr: 10.0.0.1:50051
# Kafka clients can connect only if kafka-addr is set.
#kafka-addr: 10.0.0.1:9092
#http-addr: 10.0.0.1:8080
#raft-addr: 10.0.0.1:7000
#gossip-addr: 10.0.0.1:7946
#join: [10.0.0.2:7946, 10.0.0.3:7946]
#bootstrap-expect: 3
#object-store: s3://logs/prod?region=eu-central-1

# Create these files with "streamhouse tls init". They must be readable by the group streamhouse.
#tls-ca-file: /etc/streamhouse/tls/ca.crt
#tls-cert-file: /etc/streamhouse/tls/node.crt
#tls-key-file: /etc/streamhouse/tls/node.key
#gossip-key-file: /etc/streamhouse/tls/gossip.key
# If the node has already run on loopback, it needs a security mode for the network.
#initial-security: enforce
