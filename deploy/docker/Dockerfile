# The broker in a small image that runs as an ordinary user.
#   docker build -f deploy/docker/Dockerfile -t replicamq:local .
# `make image PREBUILT=1` puts a binary that is built already into the stage `runtime` instead: see Dockerfile.prebuilt.

FROM debian:bookworm-slim AS runtime
# The system's CAs verify LDAP servers, databases and token issuers. The health check uses openssl.
RUN apt-get update \
 && apt-get install -y --no-install-recommends ca-certificates openssl \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/cache/apt/archives/*.deb
# A fixed id, so that a volume keeps its owner from image to image. Platforms that assign their own ids use group 0.
RUN groupadd --system --gid 10001 replicamq \
 && useradd --system --uid 10001 --gid replicamq --home-dir /var/lib/replicamq --shell /usr/sbin/nologin replicamq \
 && install -d -o replicamq -g root -m 0770 /var/lib/replicamq
# The first variable ranks the other four below a configuration file, and lets a new store generate a messaging user.
ENV REPLICAMQ_IMAGE_DEFAULTS=true \
    XDG_CONFIG_HOME=/dev/shm/replicamq-config \
    REPLICAMQ_DIRECTORY=/var/lib/replicamq \
    REPLICAMQ_OPENWIRE=tcp://0.0.0.0:61616 \
    REPLICAMQ_STOMP=tcp://0.0.0.0:61613 \
    REPLICAMQ_ADMIN=tcp://0.0.0.0:8161
# REPLICAMQ_AMQP and REPLICAMQ_MQTT open 5672 and 1883. They are not set here, where they would override a configuration file.
EXPOSE 1883 5672 61613 61614 61616 61619 8161
VOLUME /var/lib/replicamq
# Kubernetes can enforce runAsNonRoot only for a numeric user.
USER 10001:10001
STOPSIGNAL SIGTERM
# Healthy means ready: this node is in sync, in a cluster that has a master.
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=3 \
    CMD ["replicamq-entrypoint", "health"]
COPY deploy/docker/entrypoint /usr/local/bin/replicamq-entrypoint
COPY LICENSE /usr/share/doc/replicamq/
ENTRYPOINT ["replicamq-entrypoint"]
CMD ["serve"]

FROM rust:1.95-bookworm AS build
RUN apt-get update \
 && apt-get install -y --no-install-recommends libclang-dev python3 \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN cargo build --profile dist --locked --package replicamq-server \
 && strip --strip-debug --output-file=/replicamq target/dist/replicamq \
 && deploy/package/licenses /THIRD-PARTY-LICENSES

FROM runtime
COPY --from=build /THIRD-PARTY-LICENSES /usr/share/doc/replicamq/
COPY --from=build /replicamq /usr/local/bin/replicamq
