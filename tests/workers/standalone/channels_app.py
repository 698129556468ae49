"""The default layer of Django Channels. A job is a message to a group."""

import asyncio
import os
import time
from pathlib import Path

import journal
import roles
from channels_redis.core import RedisChannelLayer
from redis import ConnectionError as RedisConnectionError

GROUP = "jobs"
JOINED = Path(os.environ["JOURNAL"], "joined")

layer = RedisChannelLayer(hosts=[roles.URL])


async def work() -> None:
    """Receives the messages of the group. The members of other processes make `group_send` use several keys."""
    for _ in range(3):
        await layer.group_add(GROUP, await RedisChannelLayer(hosts=[roles.URL]).new_channel())
    channel = await layer.new_channel()
    await layer.group_add(GROUP, channel)
    JOINED.touch()
    while True:
        try:
            roles.complete((await layer.receive(channel))["number"])
        except RedisConnectionError as error:
            # In an ASGI server, this closes the WebSocket, and the browser connects again.
            journal.record("errors", f"{type(error).__name__}: {error}")
            await asyncio.sleep(roles.INTERVAL_S)


if __name__ == "__main__":
    loop = asyncio.new_event_loop()

    def send(number: int) -> None:
        """Sends a message, as soon as the worker is a member of the group."""
        while not JOINED.exists():
            time.sleep(roles.INTERVAL_S)
        loop.run_until_complete(layer.group_send(GROUP, {"type": "job", "number": number}))

    roles.run_queue(lambda: loop.run_until_complete(work()), send)
