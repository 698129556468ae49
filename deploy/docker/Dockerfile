# Builds Redoubt, the operator and the pod agent from source with any container engine:
#
#   docker build -f deploy/docker/Dockerfile --build-arg REDOUBT_COMMIT=$(git rev-parse HEAD) -t redoubt .
#
# `cargo xtask image` builds the same image without an engine, using the runtime configuration of the last stage.
FROM rust:1.95 AS build
RUN apt-get update && apt-get install --yes --no-install-recommends musl-tools
WORKDIR /source
COPY . .
# The file timestamp to use if there is no .git directory to provide the commit time.
ARG SOURCE_DATE_EPOCH
# The commit ID for the binaries. Without it, they use that of the .git directory.
ARG REDOUBT_COMMIT
RUN cargo xtask image

FROM scratch
COPY --from=build /source/target/package/image /
LABEL org.opencontainers.image.title="Redoubt"
LABEL org.opencontainers.image.description="Highly available in-memory data platform compatible with Redis"
LABEL org.opencontainers.image.licenses="Apache-2.0"
LABEL org.opencontainers.image.version=1.0.0
ARG REDOUBT_COMMIT
LABEL org.opencontainers.image.revision=$REDOUBT_COMMIT
ENV PATH=/usr/bin
# The same user as in the Redis image, so that its volumes are readable.
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379 26379
ENTRYPOINT ["/usr/bin/redoubt"]
# As in the Redis image, access is controlled by which ports are published.
CMD ["server", "--protected-mode", "no"]
