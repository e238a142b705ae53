# Scrapes the cluster in deploy/compose.yml. For another cluster, list one target per node, with the node id as the
# label "node". The rules and dashboards depend on that label and on the job name.
global:
  scrape_interval: 10s
  scrape_timeout: 5s
  evaluation_interval: 10s

rule_files:
  - rules/*.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: [alertmanager:9093]

scrape_configs:
  - job_name: streamhouse
    # Accurate percentiles need native histograms. Up to Prometheus 3.7, pass --enable-feature=native-histograms.
    # From 3.8, uncomment this setting instead:
    # scrape_native_histograms: true
    # For nodes with TLS, uncomment the settings below. First create the certificate and grant the permission:
    #   streamhouse tls add-user prometheus
    #   streamhouse acl add --user prometheus --operation describe --cluster
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/tls/ca.crt
    #   cert_file: /etc/prometheus/tls/user-prometheus.crt
    #   key_file: /etc/prometheus/tls/user-prometheus.key
    static_configs:
      - targets: [n1:8080]
        labels: {node: n1}
      - targets: [n2:8080]
        labels: {node: n2}
      - targets: [n3:8080]
        labels: {node: n3}
