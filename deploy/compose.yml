# Runs three nodes, an S3 server and a monitoring stack on one machine. This file is for evaluation only: it contains
# credentials and does not use TLS.
#   docker compose -f deploy/compose.yml up --build --wait
#   Console http://localhost:8080/ui/  Kafka 127.0.0.1:9092,127.0.0.1:9094,127.0.0.1:9096
#   Grafana http://localhost:3000  Prometheus http://localhost:9090  Alertmanager http://localhost:9093
#   streamhouse cluster status --addr localhost:50051,localhost:50052,localhost:50053
# compose-nodes.yml runs only the nodes.
name: streamhouse

x-node: &node
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  image: streamhouse:local
  restart: unless-stopped
  # Allow time for the node to transfer its leaderships.
  stop_grace_period: 60s
  # A new node needs the object store in order to start.
  depends_on:
    s3:
      condition: service_healthy
    otel-collector:
      condition: service_started
  # The image has no shell and no curl.
  healthcheck:
    test: [CMD, /streamhouse, health]
    interval: 5s
    timeout: 6s
    start_period: 60s
  networks: [streamhouse]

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
  STREAMHOUSE_OBJECT_STORE: s3://streamhouse/compose?region=us-east-1&endpoint=http://s3:7070&path_style=true
  LOG_FORMAT: json
  AWS_ACCESS_KEY_ID: streamhouse
  AWS_SECRET_ACCESS_KEY: streamhouse-secret
  OTEL_EXPORTER_OTLP_ENDPOINT: http://otel-collector:4317
  OTEL_SERVICE_NAME: streamhouse

services:
  # The S3 server stores a bucket as a directory. Create it before the server starts.
  bucket:
    image: busybox:1.37.0
    command: [mkdir, -p, /data/streamhouse]
    volumes: ["s3-data:/data"]
    network_mode: none

  s3:
    image: versity/versitygw:v1.8.0
    command: [--port, ":7070", --health, /health, posix, /data]
    environment:
      ROOT_ACCESS_KEY: streamhouse
      ROOT_SECRET_KEY: streamhouse-secret
    volumes: ["s3-data:/data"]
    depends_on:
      bucket:
        condition: service_completed_successfully
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:7070/health"]
      interval: 2s
      timeout: 5s
      retries: 15
    restart: unless-stopped
    networks: [streamhouse]

  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      STREAMHOUSE_NODE_ID: n1
      STREAMHOUSE_ADVERTISE_ADDR: n1
      STREAMHOUSE_KAFKA_ADVERTISE: host=127.0.0.1:9092
      STREAMHOUSE_JOIN: n2:7946,n3:7946
    ports: ["127.0.0.1:50051:50051", "127.0.0.1:8080:8080", "127.0.0.1:9092:9092"]
    volumes: ["n1-data:/data"]

  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      STREAMHOUSE_NODE_ID: n2
      STREAMHOUSE_ADVERTISE_ADDR: n2
      STREAMHOUSE_KAFKA_ADVERTISE: host=127.0.0.1:9094
      STREAMHOUSE_JOIN: n1:7946,n3:7946
    ports: ["127.0.0.1:50052:50051", "127.0.0.1:8081:8080", "127.0.0.1:9094:9092"]
    volumes: ["n2-data:/data"]

  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      STREAMHOUSE_NODE_ID: n3
      STREAMHOUSE_ADVERTISE_ADDR: n3
      STREAMHOUSE_KAFKA_ADVERTISE: host=127.0.0.1:9096
      STREAMHOUSE_JOIN: n1:7946,n2:7946
    ports: ["127.0.0.1:50053:50051", "127.0.0.1:8082:8080", "127.0.0.1:9096:9092"]
    volumes: ["n3-data:/data"]

  prometheus:
    image: prom/prometheus:v3.5.0
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=15d
      - --enable-feature=exemplar-storage,native-histograms
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./prometheus/rules:/etc/prometheus/rules:ro
      - prometheus-data:/prometheus
    ports: ["127.0.0.1:9090:9090"]
    restart: unless-stopped
    networks: [streamhouse]

  alertmanager:
    image: prom/alertmanager:v0.31.1
    command:
      - --config.file=/etc/alertmanager/alertmanager.yml
      - --storage.path=/alertmanager
      - --cluster.listen-address=
    volumes:
      - ./alertmanager/alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro
      - alertmanager-data:/alertmanager
    ports: ["127.0.0.1:9093:9093"]
    restart: unless-stopped
    networks: [streamhouse]

  grafana:
    image: grafana/grafana:12.0.2
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_SECURITY_ADMIN_PASSWORD: streamhouse
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana-data:/var/lib/grafana
    ports: ["127.0.0.1:3000:3000"]
    depends_on: [prometheus]
    restart: unless-stopped
    networks: [streamhouse]

  otel-collector:
    image: otel/opentelemetry-collector:0.130.0
    command: [--config=/etc/otel/collector.yml]
    volumes: ["./otel/collector.yml:/etc/otel/collector.yml:ro"]
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]
    restart: unless-stopped
    networks: [streamhouse]

networks:
  streamhouse: {}

volumes:
  s3-data: {}
  n1-data: {}
  n2-data: {}
  n3-data: {}
  prometheus-data: {}
  alertmanager-data: {}
  grafana-data: {}
