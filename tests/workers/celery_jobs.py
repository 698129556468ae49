"""A Celery application on a Sentinel broker. Run as a script, it is the producer."""

import journal
from celery import Celery

app = Celery("celery_jobs", broker=";".join(f"sentinel://{host}:{port}/0" for host, port in journal.sentinels()))
app.conf.update(
    broker_transport_options={"master_name": "mymaster", "visibility_timeout": 5},
    broker_connection_retry_on_startup=True,
    task_acks_late=True,
)


def complete(number: int) -> None:
    """The job."""
    journal.record("completed", number)


task = app.task(complete, name="complete")

if __name__ == "__main__":
    journal.produce(task.delay, interval_s=0.1, backlog_max=20)
