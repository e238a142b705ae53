# Runs three nodes on one machine, and nothing else. This file is for development only: it has no security.
#   make image && docker load -i dist/streamhouse-image.tar
#   docker compose -f deploy/compose-nodes.yml up --wait
#   Console http://localhost:8080/ui/  Kafka 127.0.0.1:9092,127.0.0.1:9094,127.0.0.1:9096
#   streamhouse cluster status --addr localhost:50051,localhost:50052,localhost:50053
name: streamhouse-nodes

x-node: &node
  image: localhost/streamhouse
  # The image is built locally. Without this setting, Compose would try to pull a missing one from a registry on localhost.
  pull_policy: never
  restart: unless-stopped
  # Allow time for the node to transfer its leaderships.
  stop_grace_period: 60s
  # The image has no shell and no curl.
  healthcheck:
    test: [CMD, /streamhouse, health]
    interval: 2s
    timeout: 6s
    start_period: 60s
  # The volume has a directory for each node, and one that serves as their object store.
  volumes: ["data:/data"]

x-node-environment: &environment
  STREAMHOUSE_GRPC_ADDR: 0.0.0.0:50051
  STREAMHOUSE_HTTP_ADDR: 0.0.0.0:8080
  # Kafka clients connect to the addresses that the nodes advertise, so the host and other containers need a listener each.
  STREAMHOUSE_KAFKA_ADDR: host=0.0.0.0:9092,containers=0.0.0.0:29092
  # Serve the console and the schema registry. Requests for other host names are rejected, which prevents DNS rebinding.
  STREAMHOUSE_HTTP_API: "true"
  STREAMHOUSE_HTTP_HOSTS: n1,n2,n3
  STREAMHOUSE_RAFT_ADDR: 0.0.0.0:7000
  STREAMHOUSE_GOSSIP_ADDR: 0.0.0.0:7946
  # The Compose network is private, so the nodes run without TLS.
  STREAMHOUSE_INSECURE: "true"
  STREAMHOUSE_BOOTSTRAP_EXPECT: "3"
  STREAMHOUSE_OBJECT_STORE: file:///data/objects

services:
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      STREAMHOUSE_NODE_ID: n1
      STREAMHOUSE_DATA_DIR: /data/n1
      STREAMHOUSE_ADVERTISE_ADDR: n1
      STREAMHOUSE_ADVERTISE_CLIENT_ADDR: 127.0.0.1:50051
      STREAMHOUSE_KAFKA_ADVERTISE: host=127.0.0.1:9092
      STREAMHOUSE_JOIN: n2:7946,n3:7946
    ports: ["127.0.0.1:50051:50051", "127.0.0.1:8080:8080", "127.0.0.1:9092:9092"]

  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      STREAMHOUSE_NODE_ID: n2
      STREAMHOUSE_DATA_DIR: /data/n2
      STREAMHOUSE_ADVERTISE_ADDR: n2
      STREAMHOUSE_ADVERTISE_CLIENT_ADDR: 127.0.0.1:50052
      STREAMHOUSE_KAFKA_ADVERTISE: host=127.0.0.1:9094
      STREAMHOUSE_JOIN: n1:7946,n3:7946
    ports: ["127.0.0.1:50052:50051", "127.0.0.1:8081:8080", "127.0.0.1:9094:9092"]

  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      STREAMHOUSE_NODE_ID: n3
      STREAMHOUSE_DATA_DIR: /data/n3
      STREAMHOUSE_ADVERTISE_ADDR: n3
      STREAMHOUSE_ADVERTISE_CLIENT_ADDR: 127.0.0.1:50053
      STREAMHOUSE_KAFKA_ADVERTISE: host=127.0.0.1:9096
      STREAMHOUSE_JOIN: n1:7946,n2:7946
    ports: ["127.0.0.1:50053:50051", "127.0.0.1:8082:8080", "127.0.0.1:9096:9092"]

volumes:
  data: {}
