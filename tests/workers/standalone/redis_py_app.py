"""`pipeline()` of redis-py, which is a transaction by default."""

import roles
from redis import Redis

client = Redis.from_url(roles.URL)


def write(number: int) -> None:
    """Sets keys in several slots."""
    pipeline = client.pipeline()
    for key, value in roles.entries("redis-py", number).items():
        pipeline.set(key, value)
    assert all(pipeline.execute())


def is_stored(number: int) -> bool:
    """Returns whether all keys have their values."""
    pipeline, entries = client.pipeline(), roles.entries("redis-py", number)
    for key in entries:
        pipeline.get(key)
    return pipeline.execute() == [b"%d" % value for value in entries.values()]


if __name__ == "__main__":
    roles.run_store(write, is_stored)
