rule_files:
  - ../recording.yml
  - ../alerts.yml

evaluation_interval: 15s

tests:
  - name: a node stays at its limit of open files, and another has a single burst
    interval: 15s
    input_series:
      - series: 'streamhouse_connection_limit_reached{job="streamhouse",instance="n1:8080",node="n1",limit="open_files"}'
        values: '0 1x20 0x20'
      - series: 'streamhouse_connections_refused_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+5x21 105x19'
      - series: 'streamhouse_connection_limit_reached{job="streamhouse",instance="n2:8080",node="n2",limit="max_connections"}'
        values: '0 1 0x39'
      - series: 'streamhouse_connections_refused_total{job="streamhouse",instance="n2:8080",node="n2"}'
        values: '0 50x40'
    alert_rule_test:
      - eval_time: 3m30s
        alertname: ConnectionsRejected
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, instance: "n1:8080", node: n1, limit: open_files}
            exp_annotations:
              summary: "Node n1 rejects new client connections (open_files)"
              description: "For 3 minutes, node n1 has been at its limit open_files. Clients that are connected keep working."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConnectionsRejected.md
      - eval_time: 8m
        alertname: ConnectionsRejected
        exp_alerts: []

  - name: a node of an earlier release only counts its rejections
    interval: 15s
    input_series:
      - series: 'streamhouse_connections_refused_total{job="streamhouse",instance="n1:8080",node="n1"}'
        values: '0+5x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: ConnectionsRejected
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, instance: "n1:8080", node: n1}
            exp_annotations:
              summary: "Node n1 rejects new client connections"
              description: "For 3 minutes, node n1 has been at a limit that its log names. Clients that are connected keep working."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConnectionsRejected.md

  - name: the host of n1 drops new connections
    interval: 15s
    input_series:
      - series: 'streamhouse_link_fault{job="streamhouse",instance="n2:8080",node="n2",peer="n1",kind="connect"}'
        values: '0 1x12 0x8'
      - series: 'streamhouse_link_fault{job="streamhouse",instance="n3:8080",node="n3",peer="n1",kind="connect"}'
        values: '0 1x12 0x8'
      - series: 'streamhouse_link_fault{job="streamhouse",instance="n1:8080",node="n1",peer="n2",kind="connect"}'
        values: '0x21'
    alert_rule_test:
      - eval_time: 3m
        alertname: ConnectionsDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, node: n1}
            exp_annotations:
              summary: "New connections to node n1 fail"
              description: "For 2 minutes, 2 of the other nodes have been unable to connect to node n1, although it is alive. A firewall or the limit nf_conntrack_max is the likely cause."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/ConnectionsDropped.md
      - eval_time: 4m
        alertname: ConnectionsDropped
        exp_alerts: []

  - name: n1 receives no UDP, and n2 briefly lacks a gossip key
    interval: 15s
    input_series:
      - series: 'streamhouse_link_fault{job="streamhouse",instance="n1:8080",node="n1",peer="n2",kind="gossip"}'
        values: '0 1x24 0x8'
      - series: 'streamhouse_link_fault{job="streamhouse",instance="n1:8080",node="n1",peer="n3",kind="gossip"}'
        values: '0 1x24 0x8'
      - series: 'streamhouse_link_fault{job="streamhouse",instance="n2:8080",node="n2",peer="n3",kind="gossip_key"}'
        values: '0x20 1x4 0x8'
    alert_rule_test:
      - eval_time: 6m
        alertname: GossipPacketsLost
        exp_alerts:
          - exp_labels: {severity: warning, job: streamhouse, instance: "n1:8080", node: n1, kind: gossip}
            exp_annotations:
              summary: "Node n1 receives no gossip packets from some nodes"
              description: "For 5 minutes, the gossip packets from 2 of the other nodes have not reached node n1."
              runbook_url: https://github.com/streamhouse/streamhouse/blob/main/docs/runbooks/GossipPacketsLost.md
      - eval_time: 7m
        alertname: GossipPacketsLost
        exp_alerts: []
