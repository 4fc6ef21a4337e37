# Debian has no MinIO, so the program comes from conda-forge's package for x86-64.
FROM debian:12-slim
ARG PACKAGE=minio-server-2025.01.20.14.49.07-hbcca054_1
ARG SHA256=64ec235861580506d91aea596e7459afe2587322567246a35b247318606db43b
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl unzip zstd \
    && curl -fsSL -o /tmp/package https://conda.anaconda.org/conda-forge/linux-64/$PACKAGE.conda \
    && echo "$SHA256  /tmp/package" | sha256sum -c \
    && unzip -p /tmp/package pkg-$PACKAGE.tar.zst | tar --zstd -xC /usr bin/minio \
    && rm -rf /var/lib/apt/lists/* /tmp/package \
    && useradd --system --create-home minio \
    && install -d -o minio -g minio /data
USER minio
