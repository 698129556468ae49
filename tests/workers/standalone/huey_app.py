"""Huey."""

import logging

import roles
from huey import RedisHuey

huey = RedisHuey(url=roles.URL)
complete = huey.task()(roles.complete)

if __name__ == "__main__":
    logging.basicConfig()
    roles.run_queue(lambda: huey.create_consumer().run(), complete)
