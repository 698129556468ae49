"""limits, the backend of Flask-Limiter, with all of its strategies."""

import sys

import roles
from limits import parse, storage, strategies
from redis import ResponseError

LIMIT = parse("10/day")

backend = storage.storage_from_string(roles.URL)
limiters = {name: strategy(backend) for name, strategy in strategies.STRATEGIES.items()}


def write(number: int) -> None:
    """Counts a request with each strategy."""
    assert all(limiter.hit(LIMIT, name, str(number)) for name, limiter in limiters.items())


def is_stored(number: int) -> bool:
    """Returns whether each strategy has counted the request."""
    windows = (limiter.get_window_stats(LIMIT, name, str(number)) for name, limiter in limiters.items())
    return all(window.remaining < LIMIT.amount for window in windows)


def check_reset() -> None:
    """`reset` runs KEYS in a script. It may fail, but must not succeed without deleting all counters."""
    write(0)
    try:
        backend.reset()
    except ResponseError as error:
        print(f"reset: {error}", flush=True)
        assert is_stored(0)
    else:
        assert all(limiter.test(LIMIT, name, "0", cost=LIMIT.amount) for name, limiter in limiters.items())


if __name__ == "__main__":
    if sys.argv[1] == "producer":
        check_reset()
    roles.run_store(write, is_stored)
