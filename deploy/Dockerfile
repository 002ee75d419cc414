# One image with one binary under three names; the command says which role it takes:
#   zot serve CONFIG | zot-gateway serve CONFIG | zot-node serve CONFIG
# Like zot's image, it also takes `serve CONFIG` alone, and starts without a configuration: at port 5000, with images in /var/lib/registry.
#
#   docker build -f deploy/Dockerfile -t localhost/zot .                        compiles it
#     --build-arg REVISION=$(git rev-parse HEAD)                                so that it reports its commit
#     --build-arg PROFILE=dev                                                   without optimisation, for a quick trial
#   docker build -f deploy/Dockerfile -t localhost/zot --target prebuilt DIR    takes `zot` from DIR
#
# deploy/release makes a smaller image without Docker. It reads the configuration and the lines from USER to HEALTHCHECK here.

# Pinned by the digest of its index, because a tag can be moved. The release workflow reads this line.
ARG TRIVY_IMAGE=ghcr.io/aquasecurity/trivy:0.74.0@sha256:62b1e65e8869bc4b4c6aa4fa2b21595256c7c2f6018a9d9ad61caf87187c1969
FROM $TRIVY_IMAGE AS trivy

FROM debian:bookworm-slim AS base
ARG VERSION=0.4.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="zot, clustered" \
      org.opencontainers.image.description="An OCI registry of stateless gateways and storage nodes" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION"
# CA certificates for S3 and DynamoDB, directories that any user may write to, and the configuration and binary paths of zot's image.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 10001 -g 10001 -m 1777 /var/lib/zot /var/lib/registry \
    && install -d /etc/zot /usr/local/bin \
    && ln -s zot /usr/local/bin/zot-gateway \
    && ln -s zot /usr/local/bin/zot-node \
    && ln -s /usr/local/bin/zot /usr/bin/zot \
    && echo '{"storage": {"rootDirectory": "/var/lib/registry"}, "http": {"address": "0.0.0.0", "port": "5000"}}' >/etc/zot/config.json
# Finds known vulnerabilities, if the configuration asks for it.
COPY --from=trivy /usr/local/bin/trivy /usr/local/bin/
USER 10001:10001
WORKDIR /var/lib/zot
# The default configuration stores images in the first. The clusters of this directory use the second.
VOLUME /var/lib/registry /var/lib/zot
EXPOSE 5000 8080 9090
# zot's image takes arguments without the binary's name. So its users write `docker run IMAGE serve CONFIG`.
ENTRYPOINT ["sh", "-c", "case $1 in serve|verify|verify-feature|scrub|schema|-*) set -- zot \"$@\" ;; esac; exec \"$@\"", "sh"]
CMD ["zot", "serve", "/etc/zot/config.json"]
# For the command above; gateways and nodes use their own name, as compose.yaml does. Images without metadata have to be adopted first,
# however many there are. If startup fails, the process exits on its own.
HEALTHCHECK --interval=10s --timeout=15s --start-period=24h CMD ["zot", "ready", "/etc/zot/config.json"]

FROM base AS prebuilt
# Builders before BuildKit also run this on the way to the last stage, where Cargo.toml is the only one of these files. A pattern may match nothing.
COPY zo[t] Cargo.tom[l] /usr/local/bin/

FROM rust:1.95-bookworm AS skeleton
COPY . /source
RUN sh /source/deploy/skeleton /source /skeleton

FROM rust:1.95-bookworm AS builder
WORKDIR /source
ARG PROFILE=dist
ENV CARGO_INCREMENTAL=0
# Dependencies first: this layer lasts until a manifest changes.
COPY --from=skeleton /skeleton .
RUN cargo build --profile "$PROFILE" --locked -p zot --features multi-buffer-sha256
COPY . .
# The repository is not here, so the binary cannot find out its commit itself.
ARG REVISION=unknown
ENV ZOT_COMMIT=$REVISION
# Sources must be younger than what was compiled of their skeleton.
RUN find . -name '*.rs' -not -path './target/*' -exec touch {} + \
    && cargo build --profile "$PROFILE" --locked -p zot --features multi-buffer-sha256 \
    && cp target/*/zot /zot

FROM base
COPY --from=builder /zot /usr/local/bin/
