# Scrapes the nodes of examples/stacked.toml. See docs/monitoring.md. Paths are relative to this file.
rule_files:
  - alerts.yaml

scrape_configs:
  # The alert rules expect a job name that starts with "kindling". Use one job for each cluster.
  - job_name: kindling
    scrape_interval: 30s
    scheme: https
    # `kindling operator add prometheus --role viewer --cluster-role none` writes this file.
    # Each node's certificate includes its IP address, so no server_name is needed.
    tls_config:
      ca_file: prometheus.pem
      cert_file: prometheus.pem
      key_file: prometheus.pem
    # Set `instance` to the node's name: the alerts use it in their remedies.
    static_configs:
      - { targets: ["10.0.0.101:6440"], labels: { instance: master1 } }
      - { targets: ["10.0.0.102:6440"], labels: { instance: master2 } }
      - { targets: ["10.0.0.103:6440"], labels: { instance: master3 } }
      - { targets: ["10.0.0.104:6440"], labels: { instance: node1 } }
      - { targets: ["10.0.0.105:6440"], labels: { instance: node2 } }
