"""Dramatiq with immediate and delayed messages."""

import sys

import dramatiq
import roles
from dramatiq import cli
from dramatiq.brokers.redis import RedisBroker

dramatiq.set_broker(RedisBroker(url=roles.URL))
complete = dramatiq.actor(roles.complete)


def work() -> None:
    """Runs the `dramatiq` command."""
    sys.exit(cli.main(cli.make_argument_parser().parse_args(["dramatiq_app", "--processes=1", "--threads=2"])))


def enqueue(number: int) -> None:
    """Enqueues a message. Every fourth one is delayed."""
    complete.send_with_options(args=(number,), delay=100 if number % 4 == 0 else None)


if __name__ == "__main__":
    roles.run_queue(work, enqueue)
