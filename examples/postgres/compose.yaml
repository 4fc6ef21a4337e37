# PostgreSQL with Patroni. Clients write to `db`, and may read from `db-replicas`. See docs/databases.md.
services:
  db:
    build: .
    restart: always
    deploy: {replicas: 3}
    command: patroni /patroni.yml
    configs: [patroni.yml]
    volumes: ["data:/data"]
    environment:
      PATRONI_NAME: "db-{{.Task.Slot}}"
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: "db-{{.Task.Slot}}:5432"
      PATRONI_RESTAPI_CONNECT_ADDRESS: "db-{{.Task.Slot}}:8008"
      PATRONI_RESTAPI_USERNAME: patroni
      PATRONI_RESTAPI_PASSWORD: &password ${PASSWORD:?set it in .env}
      PATRONI_SUPERUSER_PASSWORD: *password
      PATRONI_REPLICATION_PASSWORD: *password
      PGPASSWORD: *password
    healthcheck: # A replica is healthy when it follows the primary.
      test: psql -Atc "select not pg_is_in_recovery() or 'streaming' in (select status from pg_stat_wal_receiver)" | grep -x t
      interval: 5s
      retries: 12
      start_period: 30m
    stop_grace_period: 1m
    x-store: true
    x-primary:
      test: busybox wget -qO- 127.0.0.1:8008/primary # It runs twice a second, and starts much faster than curl.
      handover: >-
        while curl -fso /dev/null localhost:8008/primary; do
        curl -sSu "patroni:$$PGPASSWORD" localhost:8008/switchover -d "{\"leader\": \"$$PATRONI_NAME\"}"; sleep 1; done
configs:
  patroni.yml: {file: patroni.yml}
volumes:
  data: {x-per-copy: true}
