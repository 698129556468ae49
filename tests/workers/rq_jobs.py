"""The settings and the job of an RQ worker that uses Sentinel. Run as a script, it is the producer."""

import journal
from redis.sentinel import Sentinel
from rq import Queue

# Read by `rq worker --config rq_jobs`.
SENTINEL = {"INSTANCES": journal.sentinels(), "MASTER_NAME": "mymaster"}


def complete(number: int) -> None:
    """The job."""
    journal.record("completed", number)


if __name__ == "__main__":
    queue = Queue(connection=Sentinel(journal.sentinels()).master_for("mymaster"))
    journal.produce(lambda number: queue.enqueue("rq_jobs.complete", number), interval_s=0.2, backlog_max=2)
