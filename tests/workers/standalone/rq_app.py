"""RQ with plain jobs and dependencies."""

import roles
from redis import Redis
from rq import Queue
from rq.cli import main

queue = Queue(connection=Redis.from_url(roles.URL))


def enqueue(number: int) -> None:
    """Enqueues a job. Every fourth one waits for another job."""
    dependency = queue.enqueue(abs, number) if number % 4 == 0 else None
    queue.enqueue(roles.complete, number, depends_on=dependency)


if __name__ == "__main__":
    # The worker forks for each job.
    roles.run_queue(lambda: main(["worker", "--url", roles.URL, "--with-scheduler"]), enqueue, interval_s=0.2)
