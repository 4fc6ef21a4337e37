# Debian has no MinIO, so the program comes from conda-forge.
FROM mambaorg/micromamba:2 AS package
RUN micromamba create --yes --no-deps --prefix /tmp/minio --channel conda-forge minio-server=2025.01.20.14.49.07

FROM debian:12-slim
COPY --from=package --chown=0:0 /tmp/minio/bin/minio /usr/bin/
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --system --create-home minio \
    && install -d -o minio -g minio /data
USER minio
