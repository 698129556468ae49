"""The guide's redis-py samples for Sentinel and for a cluster, extended into a loop that writes through a failover.

Writes numbered values, records which were acknowledged, and at the end reads every one of them back
from the current primary. The options given to `Sentinel` and `master_for` are the sample's; only
addresses and passwords come from the command line. In a cluster the label must contain a hash tag, so that
several keys can be read at once. See ../README.md for the lines it prints.
"""

import argparse
import json
import sys
import threading
import time
from collections import Counter

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException
from redis.sentinel import Sentinel

RETRY_SECONDS = 0.05
READ_BACK_KEYS = 500
READ_BACK_SECONDS = 30
ERRORS = (redis.RedisError, RedisClusterException)


def options():
    parser = argparse.ArgumentParser(description=__doc__)
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument("--sentinels", help="host:port,host:port,...")
    where.add_argument("--cluster", help="nodes of a cluster, in the same form")
    where.add_argument("--server", help="host:port that follows the primary; uses default settings")
    parser.add_argument("--name", default="mymaster")
    parser.add_argument("--user", help="ACL user (default: default)")
    parser.add_argument("--password", help="password of the servers")
    parser.add_argument("--sentinel-password", help="password of the sentinels")
    parser.add_argument("--tls", help="directory with ca.crt, client.crt and client.key")
    parser.add_argument("--defaults", action="store_true", help="use the default settings of redis-py")
    parser.add_argument("--label", default="redis-py", help="part of every key")
    parser.add_argument("--seconds", type=float, help="run time (default: until stdin is closed)")
    parser.add_argument("--pause-ms", type=float, default=1, help="pause between two writes")
    parser.add_argument("--gap-ms", type=int, default=300, help="minimum gap to report")
    return parser.parse_args()


def addresses(text):
    return [(host, int(port)) for host, port in (item.rsplit(":", 1) for item in text.split(","))]


def unix_ms():
    return time.time_ns() // 1_000_000


def say(line):
    print(line, flush=True)


class Drill:
    """Tracks one client's writes and their results."""

    def __init__(self, given):
        self.given = given
        self.stop = threading.Event()
        self.tried = 0
        self.acknowledged = 0
        self.longest_gap_ms = 0
        self.errors = Counter()
        tls = {}
        if given.tls:
            tls = {
                "ssl": True,
                "ssl_ca_certs": f"{given.tls}/ca.crt",
                "ssl_certfile": f"{given.tls}/client.crt",
                "ssl_keyfile": f"{given.tls}/client.key",
            }
        login = {"username": given.user, "password": given.password}
        if given.server:
            self.master = redis.Redis(*addresses(given.server)[0], **login, **tls)
        elif given.cluster:
            self.master = self.of_cluster(login, tls)
        else:
            self.master = self.master_for(login, tls)

    def of_cluster(self, login, tls):
        nodes = [ClusterNode(host, port) for host, port in addresses(self.given.cluster)]
        return RedisCluster(startup_nodes=nodes, socket_timeout=5, **login, **tls)

    def master_for(self, login, tls):
        nodes = addresses(self.given.sentinels)
        if self.given.defaults:
            # A client created by Sentinel does not retry by default; other clients retry this many times.
            retry = redis.Redis().get_retry()
            return Sentinel(nodes).master_for(self.given.name, retry=retry)
        sentinel = Sentinel(
            nodes,
            socket_timeout=5,
            sentinel_kwargs={"password": self.given.sentinel_password, **tls},
            **login,
            **tls,
        )
        return sentinel.master_for(self.given.name, socket_timeout=5, retry_on_timeout=True, db=0)

    def key(self, number):
        return f"drill:{self.given.label}:{number}"

    def write(self):
        """Writes 1, 2, 3, ...; a rejected number is retried until it is accepted."""
        last = None
        while not self.stop.is_set():
            number = self.acknowledged + 1
            self.tried += 1
            try:
                self.master.set(self.key(number), number)
            except ERRORS as error:
                self.errors[f"{type(error).__name__}: {error}"] += 1
                self.stop.wait(RETRY_SECONDS)
                continue
            self.acknowledged = number
            now = unix_ms()
            if last is None:
                say("ready")
            else:
                self.gap(last, now)
            last = now
            self.stop.wait(self.given.pause_ms / 1000)

    def gap(self, last, now):
        self.longest_gap_ms = max(self.longest_gap_ms, now - last)
        if now - last >= self.given.gap_ms:
            say(f"gap {last} {now}")

    def lost(self):
        """Counts the acknowledged numbers that are missing on the current primary."""
        lost, first = 0, 1
        deadline = time.monotonic() + READ_BACK_SECONDS
        while first <= self.acknowledged:
            numbers = range(first, min(first + READ_BACK_KEYS, self.acknowledged + 1))
            try:
                values = self.master.mget([self.key(number) for number in numbers])
            except ERRORS:
                if time.monotonic() > deadline:
                    raise
                time.sleep(RETRY_SECONDS)
                continue
            wanted = [str(number).encode() for number in numbers]
            lost += sum(found != value for found, value in zip(values, wanted))
            first = numbers[-1] + 1
        return lost


def main():
    given = options()
    drill = Drill(given)

    def until_told():
        sys.stdin.read()
        drill.stop.set()

    if given.seconds is None:
        threading.Thread(target=until_told, daemon=True).start()
    else:
        threading.Timer(given.seconds, drill.stop.set).start()
    drill.write()
    say(
        json.dumps(
            {
                "client": "redis-py",
                "tried": drill.tried,
                "acknowledged": drill.acknowledged,
                "lost": drill.lost(),
                "longest_gap_ms": drill.longest_gap_ms,
                "errors": drill.errors,
            }
        )
    )


if __name__ == "__main__":
    main()
