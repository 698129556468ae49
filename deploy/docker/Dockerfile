# Builds Redoubt, the operator and the pod agent from source with any container engine:
#
#   docker build -f deploy/docker/Dockerfile -t redoubt .
#
# `cargo xtask image` builds the same image without an engine, using the runtime configuration of the last stage.
FROM rust:1.95 AS build
RUN apt-get update && apt-get install --yes --no-install-recommends musl-tools
WORKDIR /source
COPY . .
# The file timestamp to use if there is no .git directory to provide the commit time.
ARG SOURCE_DATE_EPOCH
RUN cargo xtask image

FROM scratch
COPY --from=build /source/target/package/image /
LABEL org.opencontainers.image.title="Redoubt"
LABEL org.opencontainers.image.description="Highly available in-memory data platform compatible with Redis"
LABEL org.opencontainers.image.licenses="Apache-2.0"
ENV PATH=/usr/bin
# The same user as in the Redis image, so that its volumes are readable.
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379 26379
ENTRYPOINT ["/usr/bin/redoubt"]
# As in the Redis image, access is controlled by which ports are published.
CMD ["server", "--protected-mode", "no"]
