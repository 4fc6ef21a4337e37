# Redis with Sentinel. Clients write to `db`, and may read from `db-replicas`. See docs/databases.md.
services:
  db:
    build: .
    restart: always
    deploy: {replicas: 3}
    command: bash /copy.sh start
    configs: [copy.sh]
    volumes: ["data:/data"]
    dns: 127.0.0.1 # No outside server is asked for the name of a lost replica. Sentinel elects nobody while lookups are slow.
    environment:
      REDISCLI_AUTH: ${PASSWORD:?set it with portolan secret}
      REPLICATION_PASSWORD: ${REPLICATION_PASSWORD:-$PASSWORD} # The replicas log in to each other with this one.
      MAXMEMORY: 1gb # Beyond that, writes are refused.
    healthcheck:
      test: [CMD, bash, /copy.sh, is-healthy]
      interval: 5s
      retries: 12
      start_period: 10m
    x-primary:
      test: [CMD, bash, /copy.sh, is-primary]
      handover: [CMD, bash, /copy.sh, hand-over]
configs:
  copy.sh: {file: copy.sh}
volumes:
  data: {x-per-replica: true}
