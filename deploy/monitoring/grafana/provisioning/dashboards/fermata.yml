apiVersion: 1
providers:
  - name: fermata
    type: file
    options:
      path: /etc/grafana/dashboards
