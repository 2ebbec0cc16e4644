"""Sends 1,000 keys through three calls that use MULTI, each with the defaults of its library.

Arguments: `default` or `plain`, and a port. With `plain`, the calls send the same commands without
MULTI. Prints the seconds of each call as JSON.
"""

import functools
import json
import sys
import time
from collections.abc import Callable
from importlib import import_module as load  # mypy would not find these libraries

MODE, PORT = sys.argv[1:]
NAMES = [f"{MODE}-{number}" for number in range(1000)]
TTL = 300
BACKENDS = {
    "default": "django.core.cache.backends.redis.RedisCache",
    "django-redis": "django_redis.cache.RedisCache",
}

redis = load("redis")
if MODE == "plain":
    redis.Redis.pipeline = functools.partialmethod(redis.Redis.pipeline, transaction=False)

# Unlike `from_url`, this constructor makes a client that repeats a pipeline after a timeout.
client = redis.Redis("127.0.0.1", int(PORT))
location = f"redis://127.0.0.1:{PORT}/1"
load("django.conf").settings.configure(
    CACHES={name: {"BACKEND": it, "LOCATION": location} for name, it in BACKENDS.items()}
)
caches = load("django.core.cache").caches
cached = redis.Redis.from_url(location)
seconds: dict[str, float] = {}


def timed(name: str, call: Callable[[], object]) -> object:
    began = time.monotonic()
    result = call()
    seconds[name] = time.monotonic() - began
    return result


def count() -> None:
    pipeline = client.pipeline()
    for name in NAMES:
        pipeline.incr(name)

    replies = timed("redis-py: pipeline() with incr", pipeline.execute)
    assert replies == [1] * len(NAMES), replies
    counters = client.mget(NAMES)
    assert counters == [b"1"] * len(NAMES), set(counters)


def fill_cache() -> None:
    cache, pages = caches["default"], {name: f"page {name}" for name in NAMES}
    timed("Django: set_many", lambda: cache.set_many(pages, TTL))
    assert cache.get_many(NAMES) == pages

    pipeline = cached.pipeline(transaction=False)
    for name in NAMES:
        pipeline.ttl(cache.make_key(name))
    remaining = pipeline.execute()
    assert all(0 < it <= TTL for it in remaining), set(remaining)


def empty_cache() -> None:
    cache = caches["django-redis"]
    cache.set("other", "stays")

    deleted = timed("django-redis: delete_pattern", lambda: cache.delete_pattern(f"{MODE}-*"))
    assert deleted == len(NAMES), deleted
    assert not cache.get_many(NAMES) and cache.get("other") == "stays"


count()
fill_cache()
empty_cache()
print(json.dumps(seconds))
