"""Django's cache, django-redis, and sessions in the cache."""

import roles
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import caches

BACKENDS = {"default": "django.core.cache.backends.redis.RedisCache", "django-redis": "django_redis.cache.RedisCache"}

settings.configure(
    SECRET_KEY="test",
    CACHES={name: {"BACKEND": backend, "LOCATION": roles.URL} for name, backend in BACKENDS.items()},
)


def write(number: int) -> None:
    """Stores values with both backends, deletes others by a pattern, and creates a session."""
    for name in BACKENDS:
        caches[name].set_many(roles.entries(name, number), roles.TTL_S)
    if number % 10 == 0:
        caches["django-redis"].set_many(roles.entries("deleted", number), roles.TTL_S)
        caches["django-redis"].delete_pattern(f"deleted:{number}:*", itersize=1000)
    session = SessionStore()
    session["number"] = number
    session.create()
    caches["default"].set(f"session:{number}", session.session_key, roles.TTL_S)


def is_stored(number: int) -> bool:
    """Returns whether all effects of `write` are visible."""
    return (
        all(caches[name].get_many(roles.entries(name, number)) == roles.entries(name, number) for name in BACKENDS)
        and not caches["django-redis"].get_many(roles.entries("deleted", number))
        and SessionStore(caches["default"].get(f"session:{number}")).get("number") == number
    )


if __name__ == "__main__":
    roles.run_store(write, is_stored)
