"""The files through which the Python workers and producers report to `cargo xtask workers`."""

import os
import time
from collections import deque
from collections.abc import Callable
from itertools import count
from pathlib import Path


def sentinels() -> list[tuple[str, int]]:
    """Returns the addresses in SENTINELS."""
    addresses = (address.rsplit(":", 1) for address in os.environ["SENTINELS"].split(","))
    return [(host, int(port)) for host, port in addresses]


def record(name: str, line: object) -> None:
    """Appends a line to the file `name` in the directory JOURNAL."""
    with Path(os.environ["JOURNAL"], name).open("a", encoding="utf-8") as file:
        file.write(f"{line}\n")


def last_completed() -> int:
    """Returns the highest number of a completed job, or 0."""
    path = Path(os.environ["JOURNAL"], "completed")
    return max(map(int, path.read_text(encoding="utf-8").split()), default=0) if path.exists() else 0


def produce(enqueue: Callable[[int], object], interval_s: float, backlog_max: int) -> None:
    """Enqueues the jobs from FIRST_JOB on, until the process is killed.

    A worker that falls behind never blocks, so the producer stays at most `backlog_max` jobs ahead of it.
    """
    accepted: deque[int] = deque(maxlen=backlog_max)
    for number in count(int(os.environ["FIRST_JOB"])):
        while len(accepted) == backlog_max and last_completed() < accepted[0]:
            time.sleep(interval_s)
        try:
            enqueue(number)
        except Exception as error:  # noqa: BLE001 - the suite reports every error that reaches the application
            record("errors", f"{type(error).__name__}: {error}")
        else:
            record("accepted", number)
            accepted.append(number)
        time.sleep(interval_s)
