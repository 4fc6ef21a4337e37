# PostgreSQL with Patroni. Clients write to `db`, and may read from `db-replicas`. See docs/databases.md.
services:
  db:
    build: .
    restart: always
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
    command: sh /copy.sh start
    configs: [copy.sh, patroni.yml]
    volumes: ["data:/data"]
    shm_size: 256m # Parallel queries fail with Docker's 64 MB.
    environment:
      PATRONI_NAME: "db-{{.Task.Slot}}"
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: "db-{{.Task.Slot}}:5432"
      PATRONI_RESTAPI_CONNECT_ADDRESS: "db-{{.Task.Slot}}:8008"
      PATRONI_SUPERUSER_PASSWORD: ${PASSWORD:?set it with portolan secret}
      PATRONI_REPLICATION_PASSWORD: ${REPLICATION_PASSWORD:-$PASSWORD}
      PATRONI_RESTAPI_USERNAME: patroni
      PATRONI_RESTAPI_PASSWORD: ${PATRONI_PASSWORD:-$PASSWORD}
      PATRONICTL_CONFIG_FILE: /patroni.yml
      PGPASSWORD: $PASSWORD
    healthcheck:
      test: [CMD, sh, /copy.sh, is-healthy]
      interval: 5s
      retries: 12
      start_period: 5m # Raise it if a new replica needs longer to fill.
    stop_grace_period: 1m
    x-store: true
    x-primary:
      test: busybox wget -qO- 127.0.0.1:8008/primary # It runs twice a second, and starts much faster than curl.
      handover: [CMD, sh, /copy.sh, hand-over]
    x-backup:
      test: sh /copy.sh test-backup
configs:
  copy.sh: {file: copy.sh}
  patroni.yml: {file: patroni.yml}
volumes:
  data: {x-per-replica: true}
