# A group of 3 servers with embedded sentinels. See docs/deploy/docker.md.
#
#   echo "REDOUBT_PASSWORD=$(openssl rand -hex 32)" > .env
#   docker compose up --detach --wait
#
# Clients on this project's network connect through the sentinels redoubt-1:26379, redoubt-2:26379 and redoubt-3:26379,
# with the name `mymaster`. No port is published, because the sentinels return names that resolve only on that network.
name: redoubt

x-server: &server
  image: redoubt:1.0.0
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  # Time for the switchover and the final save.
  stop_grace_period: 5m
  environment:
    # For the health check and `docker compose exec`.
    REDISCLI_AUTH: ${REDOUBT_PASSWORD:?set it in the environment or in .env}
  healthcheck:
    test: [CMD, redoubt, cli, -e, ping]
    interval: 5s
    start_period: 5m
  # The settings of all servers. A `sentinel` directive is one argument, because `--sentinel` alone starts a standalone sentinel.
  entrypoint:
    - /usr/bin/redoubt
    - server
    - --requirepass=${REDOUBT_PASSWORD}
    - --masterauth=${REDOUBT_PASSWORD}
    - --appendonly=yes
    - --min-replicas-to-write=1
    - --sentinel-port=26379
    - --fence-isolated-primary=yes
    - --sentinel resolve-hostnames yes
    - --sentinel announce-hostnames yes
    - --sentinel monitor mymaster redoubt-1 6379 2
    - --sentinel auth-pass mymaster
    - ${REDOUBT_PASSWORD}
    - --sentinel down-after-milliseconds mymaster 5000
    - --sentinel failover-timeout mymaster 30000
    - --sentinel fast-failover mymaster yes

# These roles apply only to the first start. Later, each server takes its role from the sentinels.
services:
  redoubt-1:
    <<: *server
    command: [--replica-announce-ip redoubt-1, --sentinel announce-ip redoubt-1]
    volumes: [data-1:/data]
  redoubt-2:
    <<: *server
    command: [--replica-announce-ip redoubt-2, --sentinel announce-ip redoubt-2, --replicaof redoubt-1 6379]
    volumes: [data-2:/data]
  redoubt-3:
    <<: *server
    command: [--replica-announce-ip redoubt-3, --sentinel announce-ip redoubt-3, --replicaof redoubt-1 6379]
    volumes: [data-3:/data]

volumes:
  data-1:
  data-2:
  data-3:
