# From the repository root: docker build -f deploy/Dockerfile -t fermata:local .

FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked --package fermata && strip -o /fermata target/dist/fermata

FROM debian:bookworm-slim
# curl is for health checks.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl tini tzdata \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 fermata \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/fermata fermata
# A new named volume takes the owner of its mount point.
RUN install -d -o 10001 -g 10001 /var/lib/fermata \
    /etc/fermata/authority /etc/fermata/node /etc/fermata/trust /etc/fermata/worker
COPY --from=build /fermata /usr/local/bin/fermata
COPY --chmod=755 deploy/compose/create-node-secrets deploy/compose/create-worker-key /usr/local/bin/
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
EXPOSE 7400 7401
# As PID 1, a worker would take the leftovers of `docker exec` for those of its jobs, and client
# commands would ignore Ctrl-C.
ENTRYPOINT ["tini", "--", "fermata"]
CMD ["--help"]
