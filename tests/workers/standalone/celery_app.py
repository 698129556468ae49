"""Celery with tasks, groups and chords."""

import roles
from celery import Celery, chord, group

app = Celery("celery_app", broker=roles.URL, backend=roles.URL)
# A priority selects another list of the queue. With several, a slow worker would starve the lower ones.
app.conf.task_default_priority = 3
complete = app.task(roles.complete, name="complete")


@app.task(name="prepare")
def prepare() -> None:
    """Another member of a group or a chord."""


def enqueue(number: int) -> None:
    """Enqueues a task, a group or a chord."""
    job = complete.si(number)
    workflows = [job, group(prepare.si(), job), chord([prepare.si(), prepare.si()], job)]
    workflows[number % len(workflows)].delay()


if __name__ == "__main__":
    roles.run_queue(lambda: app.worker_main(["worker", "--concurrency=2", "--task-events"]), enqueue)
