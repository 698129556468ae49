"""A Celery application with the endpoint as broker and result backend. Run as a script, it checks the results."""

import os

from celery import Celery, chain, chord, group

TIMEOUT_S = 60
URL = f"redis://127.0.0.1:{os.environ['ENDPOINT_PORT']}/0"

app = Celery("celery_app", broker=URL, backend=URL)


@app.task(name="add")
def add(left: int, right: int) -> int:
    """Returns the sum of two numbers."""
    return left + right


@app.task(name="total")
def total(numbers: list[int]) -> int:
    """Returns the sum of the results of a chord."""
    return sum(numbers)


def main() -> None:
    """Runs single tasks, workflows and a remote control command."""
    numbers = range(30)
    results = [add.delay(number, 0) for number in numbers]
    assert [result.get(TIMEOUT_S) for result in results] == list(numbers)
    assert group(add.s(number, 0) for number in numbers)().get(TIMEOUT_S) == list(numbers)
    assert chain(add.s(1, 2), add.s(3))().get(TIMEOUT_S) == 6
    assert chord(add.s(number, 0) for number in numbers)(total.s()).get(TIMEOUT_S) == sum(numbers)
    assert len(app.control.ping(timeout=TIMEOUT_S, limit=1)) == 1


if __name__ == "__main__":
    main()
