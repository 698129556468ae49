"""arq."""

import asyncio

import roles
from arq import create_pool, run_worker
from arq.connections import ArqRedis, RedisSettings

SETTINGS = RedisSettings.from_dsn(roles.URL)


async def complete(_context: dict, number: int) -> None:
    """The job."""
    roles.complete(number)


async def enqueue(pool: ArqRedis, number: int) -> None:
    """Enqueues a job. If EXEC is aborted or its connection closes, arq returns `None` instead of raising an exception."""
    while await pool.enqueue_job("complete", number) is None:
        print(f"Enqueuing job {number} again", flush=True)


def work() -> None:
    """Runs the worker. An interrupted job runs again 10 s after its timeout, which is 300 s by default."""
    run_worker({"functions": [complete], "redis_settings": SETTINGS, "job_timeout": 5})


if __name__ == "__main__":
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    pool = loop.run_until_complete(create_pool(SETTINGS))
    roles.run_queue(work, lambda number: loop.run_until_complete(enqueue(pool, number)))
