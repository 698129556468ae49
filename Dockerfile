# A minimal image that contains only the static Redoubt binary.
#
#   cargo xtask package
#   docker build -f Dockerfile -t redoubt target/package
#
#   docker run -p 6379:6379 -v redoubt:/data redoubt
#   docker run -p 6379:6379 -v redoubt:/data redoubt server --requirepass secret --appendonly yes
#   docker run --network host -v redoubt:/data redoubt up
#   docker run -it --network host redoubt cli
#
# To run as a non-root user (`--user 1000`), mount a directory owned by that user at /data.
FROM scratch
COPY redoubt /usr/bin/redoubt
LABEL org.opencontainers.image.version=1.0.0
WORKDIR /data
VOLUME /data
EXPOSE 6379 26379
ENTRYPOINT ["/usr/bin/redoubt"]
# As in the Redis image, access is controlled by which ports are published.
CMD ["server", "--protected-mode", "no"]
