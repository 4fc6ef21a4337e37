FROM debian:12-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends postgresql-15 patroni python3-consul curl busybox \
    && rm -rf /var/lib/apt/lists/* /var/lib/postgresql/15 \
    && install -d -o postgres -g postgres /data
ENV LANG=C.UTF-8 PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin
USER postgres
