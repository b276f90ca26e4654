# Three nodes and a worker, with API keys and TLS. See docs/reference/containers.md.
#
# Secrets are generated into named volumes. Compose's file secrets keep their owner on the host, so
# a non-root container could read them only if everyone could.
name: fermata

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: [/tmp]
  logging:
    driver: local

x-fermata: &fermata
  <<: *hardened
  image: fermata:local
  pull_policy: never

x-conductor: &conductor
  <<: *fermata
  command:
    - serve
    - --bootstrap-expect=3
    - --join=conductor-1:7401,conductor-2:7401,conductor-3:7401
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    node-secrets: {condition: service_completed_successfully}
  healthcheck:
    test: [CMD, curl, -fsS, --noproxy, "*", --cacert, /etc/fermata/trust/ca.pem, "https://localhost:7400/readyz"]
    interval: 5s
    timeout: 3s
    start_period: 5m

x-conductor-environment: &conductor-environment
  FERMATA_DATA: /var/lib/fermata
  FERMATA_LISTEN: "[::]:7400"
  FERMATA_PEER_LISTEN: "[::]:7401"
  FERMATA_TIME_ZONE: ${FERMATA_TIME_ZONE:-UTC}
  FERMATA_BOOTSTRAP_KEY_FILE: /etc/fermata/node/bootstrap.key
  FERMATA_TLS_CA: /etc/fermata/trust/ca.pem
  FERMATA_TLS_CERT: /etc/fermata/node/node.pem
  FERMATA_TLS_KEY: /etc/fermata/node/node-key.pem
  # The origins from which a browser may use the dashboard.
  FERMATA_PUBLIC_URL: https://localhost:7400,https://localhost:7410,https://localhost:7420
  FERMATA_METRICS_POOLS: ${FERMATA_METRICS_POOLS:-0}

x-client-environment: &client-environment
  FERMATA_URL: https://conductor-1:7400,https://conductor-2:7400,https://conductor-3:7400
  FERMATA_CA_CERT: /etc/fermata/trust/ca.pem

x-admin-environment: &admin-environment
  <<: *client-environment
  FERMATA_API_KEY_FILE: /etc/fermata/node/bootstrap.key

x-mounts:
  - &node node:/etc/fermata/node:ro
  - &trust trust:/etc/fermata/trust:ro

services:
  node-secrets:
    <<: *fermata
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
    entrypoint: [tini, --, create-node-secrets]
    command: ["conductor-1,conductor-2,conductor-3"]
    volumes:
      - authority:/etc/fermata/authority
      - node:/etc/fermata/node
      - trust:/etc/fermata/trust

  conductor-1:
    <<: *conductor
    environment:
      <<: *conductor-environment
      FERMATA_ADVERTISE: https://conductor-1:7400
      FERMATA_PEER_ADVERTISE: conductor-1:7401
    ports: ["127.0.0.1:7400:7400"]
    volumes: ["data-1:/var/lib/fermata", *node, *trust]

  conductor-2:
    <<: *conductor
    environment:
      <<: *conductor-environment
      FERMATA_ADVERTISE: https://conductor-2:7400
      FERMATA_PEER_ADVERTISE: conductor-2:7401
    ports: ["127.0.0.1:7410:7400"]
    volumes: ["data-2:/var/lib/fermata", *node, *trust]

  conductor-3:
    <<: *conductor
    environment:
      <<: *conductor-environment
      FERMATA_ADVERTISE: https://conductor-3:7400
      FERMATA_PEER_ADVERTISE: conductor-3:7401
    ports: ["127.0.0.1:7420:7400"]
    volumes: ["data-3:/var/lib/fermata", *node, *trust]

  worker-key:
    <<: *fermata
    entrypoint: [tini, --, create-worker-key]
    command: [worker-1]
    environment: *admin-environment
    volumes: ["worker:/etc/fermata/worker", *node, *trust]
    depends_on:
      conductor-1: {condition: service_healthy}
      conductor-2: {condition: service_healthy}
      conductor-3: {condition: service_healthy}

  worker:
    <<: *fermata
    # `cat` prints each job's parameters. Replace it with your command.
    command: [worker, --server=worker-1, --max-jobs=8, --drain-timeout-s=60, --, cat]
    environment:
      <<: *client-environment
      FERMATA_API_KEY_FILE: /etc/fermata/worker/api-key
    volumes: ["worker:/etc/fermata/worker:ro", *trust]
    restart: unless-stopped
    # Longer than --drain-timeout-s plus --grace-s.
    stop_grace_period: 80s
    depends_on:
      worker-key: {condition: service_completed_successfully}

  # docker compose run --rm cli cluster status
  cli:
    <<: *fermata
    profiles: [cli]
    environment: *admin-environment
    volumes: [*node, *trust]

  prometheus:
    <<: *hardened
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    user: "65534:65534"
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro
      - prometheus:/prometheus
      - *trust
    restart: unless-stopped
    depends_on:
      node-secrets: {condition: service_completed_successfully}

  grafana:
    <<: *hardened
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    # View-only. Logging in is disabled, which makes the default password useless.
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ../monitoring/grafana/provisioning:/etc/grafana/provisioning:ro
      - ../monitoring/grafana/dashboards:/etc/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    restart: unless-stopped

volumes:
  authority:
  node:
  trust:
  worker:
  data-1:
  data-2:
  data-3:
  prometheus:
  grafana:
