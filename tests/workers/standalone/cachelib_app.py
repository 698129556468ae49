"""cachelib, the backend of Flask-Caching."""

import roles
from cachelib import RedisCache
from redis import Redis

cache = RedisCache(Redis.from_url(roles.URL), default_timeout=roles.TTL_S)


def write(number: int) -> None:
    """Stores values, and deletes others."""
    cache.set_many(roles.entries("cachelib", number) | roles.entries("cachelib-deleted", number))
    cache.delete_many(*roles.entries("cachelib-deleted", number))


def is_stored(number: int) -> bool:
    """Returns whether all effects of `write` are visible."""
    entries = roles.entries("cachelib", number)
    return cache.get_dict(*entries) == entries and not any(cache.get_many(*roles.entries("cachelib-deleted", number)))


if __name__ == "__main__":
    roles.run_store(write, is_stored)
