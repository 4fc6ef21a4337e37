# MinIO with erasure coding. Each replica serves all objects, so there is no primary. Clients use http://s3:9000. See docs/databases.md.
#
# This file only shows x-per-replica. Its build of MinIO is old and gets no fixes, and it has no backup: keep no real data in it.
services:
  s3:
    build: .
    restart: always
    deploy: {replicas: 3}
    command: minio server http://s3-{1...3}:9000/data
    volumes: ["data:/data"]
    environment:
      MINIO_ROOT_USER: admin
      MINIO_ROOT_PASSWORD: ${PASSWORD:?set it in .env}
      MINIO_UPDATE: "off"
    healthcheck:
      test: [CMD, curl, -fs, "localhost:9000/minio/health/cluster"]
      interval: 5s
      retries: 12
      start_period: 10m
volumes:
  data: {x-per-replica: true}
