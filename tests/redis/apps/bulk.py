"""Sends 1,000 keys through pipelines and through the batches of caches, as the guide advises.

Arguments: a port, and the file that counts flushes, which need not exist. Prints the seconds and
the flushes of each call as JSON.
"""

import json
import struct
import sys
import time
from collections.abc import Callable
from importlib import import_module as load  # mypy would not find these libraries
from pathlib import Path

PORT, DISK = sys.argv[1:]
NAMES = [f"name-{number}" for number in range(1000)]
TTL = 300
BACKENDS = {
    "default": "django.core.cache.backends.redis.RedisCache",
    "django-redis": "django_redis.cache.RedisCache",
}

redis = load("redis")

# Unlike `from_url`, this constructor makes a client that repeats a pipeline after a timeout.
client = redis.Redis("127.0.0.1", int(PORT))
location = f"redis://127.0.0.1:{PORT}/1"
load("django.conf").settings.configure(
    CACHES={name: {"BACKEND": it, "LOCATION": location} for name, it in BACKENDS.items()}
)
caches = load("django.core.cache").caches
cached = redis.Redis.from_url(location)
costs: dict[str, tuple[float, int]] = {}


def flushes() -> int:
    return int(struct.unpack("3Q", Path(DISK).read_bytes())[2]) if Path(DISK).exists() else 0


def timed(name: str, call: Callable[[], object]) -> object:
    began, flushes_before = time.monotonic(), flushes()
    result = call()
    costs[name] = (time.monotonic() - began, flushes() - flushes_before)
    return result


def set_plainly(title: str, prefix: str) -> None:
    pipeline = client.pipeline(transaction=False)
    for name in NAMES:
        pipeline.set(prefix + name, 1)
    assert timed(f"redis-py: {title}", pipeline.execute) == [True] * len(NAMES)


def count_with_total() -> None:
    keys = [key for name in NAMES[:500] for key in (f"hits:{name}", "total")]
    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.incr(key).expire(key, TTL)

    replies = timed("redis-py: pairs with a hot key", pipeline.execute)
    assert replies == [reply for total in range(1, 501) for reply in (1, 1, total, 1)], replies
    counters = client.mget(keys)
    assert counters == [b"1", b"500"] * 500, set(counters)


def write_with_ttl(title: str, write: str, expire: str, read: str) -> None:
    """Sends a pair of commands for each key, which takes the place of `@`."""
    prefix = "{" + title + "}" if "one slot" in title else title
    keys = [f"{prefix}:{name}" for name in NAMES]

    def words(command: str, key: str) -> list[str]:
        return [key if word == "@" else word for word in command.split()]

    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.execute_command(*words(write, key)).execute_command(*words(expire, key))
    replies = timed(f"redis-py: {title}", pipeline.execute)
    assert replies == [1] * 2 * len(keys), replies

    pipeline = client.pipeline(transaction=False)
    for key in keys:
        pipeline.execute_command(*words(read, key)).ttl(key)
    found = pipeline.execute()
    assert found[::2] == [b"1"] * len(keys), set(found[::2])
    assert all(0 < left <= TTL for left in found[1::2]), set(found[1::2])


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

    deleted = timed("django-redis: delete_pattern", lambda: cache.delete_pattern("name-*"))
    assert deleted == len(NAMES), deleted
    assert not cache.get_many(NAMES) and cache.get("other") == "stays"


set_plainly("set", "plain:")
set_plainly("set, one slot", "{plain}:")
count_with_total()
write_with_ttl("incr and expire", "INCR @", f"EXPIRE @ {TTL}", "GET @")
write_with_ttl("incr and expire nx", "INCR @", f"EXPIRE @ {TTL} NX", "GET @")
write_with_ttl("incr and expire nx, one slot", "INCR @", f"EXPIRE @ {TTL} NX", "GET @")
write_with_ttl("hset and pexpire", "HSET @ field 1", f"PEXPIRE @ {TTL}000", "HGET @ field")
fill_cache()
empty_cache()
print(json.dumps(costs))
