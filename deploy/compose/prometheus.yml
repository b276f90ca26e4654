global:
  scrape_interval: 5s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alerts and the Grafana dashboard select this job name.
  - job_name: fermata
    scheme: https
    tls_config:
      ca_file: /etc/fermata/trust/ca.pem
    static_configs:
      - targets: ["conductor-1:7400", "conductor-2:7400", "conductor-3:7400"]
