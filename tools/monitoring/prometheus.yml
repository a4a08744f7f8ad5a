# Scrapes the cluster of tools/three-nodes: prometheus --config.file tools/monitoring/prometheus.yml
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: holdfast
    # With a password, add `basic_auth`. With TLS, add `scheme: https` and `tls_config`.
    static_configs:
      - targets: ["127.0.0.1:8001", "127.0.0.1:8002", "127.0.0.1:8003"]
