"""The two processes of a Python application. The first argument, `worker` or `producer`, selects one."""

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

import journal

URL = os.environ["REDIS_URL"]
INTERVAL_S = 0.1
BACKLOG_MAX = 20
# Longer than a run.
TTL_S = 3600


def complete(number: int) -> None:
    """The job."""
    journal.record("completed", number)


def run_queue(work: Callable[[], object], enqueue: Callable[[int], object], interval_s: float = INTERVAL_S) -> None:
    """Runs the worker or the producer of a job queue."""
    if sys.argv[1] == "worker":
        work()
    else:
        journal.produce(enqueue, interval_s, BACKLOG_MAX)


def run_store(write: Callable[[int], object], is_stored: Callable[[int], bool]) -> None:
    """Runs an application without a queue. A job is a write, which is complete when the worker has read it back."""
    run_queue(lambda: read_back(is_stored), write)


def read_back(is_stored: Callable[[int], bool]) -> None:
    """Checks each acknowledged write once, and repeats only the reads that raise an exception."""
    with Path(os.environ["JOURNAL"], "accepted").open("a+", encoding="utf-8") as accepted:
        accepted.seek(0)
        line = ""
        while True:
            if not line.endswith("\n"):
                time.sleep(INTERVAL_S / 2)
                line += accepted.readline()
                continue
            try:
                if is_stored(int(line)):
                    complete(int(line))
            except Exception as error:  # noqa: BLE001 - the suite reports every error that reaches the application
                journal.record("errors", f"{type(error).__name__}: {error}")
                time.sleep(INTERVAL_S)
            else:
                line = accepted.readline()


def entries(prefix: str, number: int) -> dict[str, int]:
    """Returns the keys and values of one write. The keys are in several slots."""
    return {f"{prefix}:{number}:{index}": number for index in range(5)}
