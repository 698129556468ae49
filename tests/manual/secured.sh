#!/usr/bin/env bash
# Stands in for `redoubt`, `redis-server` and `redis-cli` in the examples of the manual, and adds a password and mutual TLS.
# REAL_PATH leads to the real programs, and CERTIFICATES is the directory with ca.crt, redis.crt and redis.key.
set -euo pipefail

name=$(basename "$0")
program=("$(PATH=$REAL_PATH command -v "$name")")
if [ "$name" = redoubt ]; then
    name=$1
    program+=("$1")
    shift
fi
# An example that sets up TLS itself also has its own credentials.
for argument; do
    case $argument in --tls | rediss://*) exec "${program[@]}" "$@" ;; esac
done
export REDISCLI_AUTH=secret
tls=(--tls --cacert "$CERTIFICATES/ca.crt" --cert "$CERTIFICATES/redis.crt" --key "$CERTIFICATES/redis.key" --sni localhost)

case $name in
server | redis-server)
    port=6379
    previous=
    for argument; do
        [ "$previous" != --port ] || port=$argument
        previous=$argument
    done
    exec "${program[@]}" "$@" --port 0 --tls-port "$port" --requirepass "$REDISCLI_AUTH" \
        --masterauth "$REDISCLI_AUTH" --tls-replication yes \
        --tls-ca-cert-file "$CERTIFICATES/ca.crt" --tls-cert-file "$CERTIFICATES/redis.crt" --tls-key-file "$CERTIFICATES/redis.key"
    ;;
cli | redis-cli) exec "${program[@]}" "${tls[@]}" "$@" ;;
*) exec "${program[@]}" "$@" "${tls[@]}" ;;
esac
