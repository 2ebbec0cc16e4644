"""Libraries in Python. Arguments: the name of one, a key prefix, and two ports."""

import asyncio
import sys
import time
from importlib import import_module as load  # mypy would not find these libraries
from typing import Any

NAME, PREFIX, *PORTS = sys.argv[1:]
URLS = [f"redis://127.0.0.1:{port}/0" for port in PORTS]
CLIENTS = [load("redis").Redis.from_url(url) for url in URLS]
FIVE_OF_EIGHT = [True] * 5 + [False] * 3


def django(*apps: str, **settings: object) -> Any:
    """Returns a request."""
    cache = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": URLS[1]}
    load("django.conf").settings.configure(
        INSTALLED_APPS=["django.contrib.contenttypes", "django.contrib.auth", *apps],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        CACHES={"default": cache},
        **settings,
    )
    load("django").setup()
    load("django.core.management").call_command("migrate", verbosity=0)
    return load("django.test").RequestFactory().post("/", {"username": "ada"})


def django_ratelimit() -> None:
    request = django()
    is_limited = load("django_ratelimit.core").is_ratelimited
    options = {"group": "login", "key": "ip", "rate": "5/d", "increment": True}
    assert [not is_limited(request, **options) for _ in range(8)] == FIVE_OF_EIGHT


def django_constance() -> None:
    django("constance", CONSTANCE_CONFIG={"SIZE": (1, "")}, CONSTANCE_REDIS_CONNECTION=URLS[1])
    config = load("constance").config
    config.SIZE += 1
    assert config.SIZE == 2


def django_defender() -> None:
    request = django("defender", DEFENDER_REDIS_URL=URLS[1], DEFENDER_LOGIN_FAILURE_LIMIT=5)
    utils = load("defender.utils")
    assert [utils.check_request(request, True) for _ in range(8)] == FIVE_OF_EIGHT
    assert utils.get_blocked_usernames() == ["ada"]
    utils.reset_failed_attempts("127.0.0.1", "ada")
    assert not utils.is_already_locked(request)


def django_cacheops() -> None:
    rules = {"auth.group": {"ops": "all", "timeout": 600}}
    django("cacheops", CACHEOPS=rules, CACHEOPS_REDIS=URLS[1], CACHEOPS_PREFIX=lambda _: PREFIX)
    groups = load("django.contrib.auth.models").Group.objects

    group = groups.create(name="old")
    assert groups.get(pk=group.pk).name == "old"
    groups.update(name="unseen")
    assert groups.get(pk=group.pk).name == "old"
    group.name = "new"
    group.save()
    assert groups.get(pk=group.pk).name == "new"


def slowapi() -> None:
    app = load("starlette.applications").Starlette()
    limiter = load("slowapi").Limiter(lambda: "ada", storage_uri=URLS[1])
    app.add_route("/", limiter.limit("5/day")(lambda request: load("fastapi").Response()))
    client = load("starlette.testclient").TestClient(app)
    assert [client.get("/").status_code == 200 for _ in range(8)] == FIVE_OF_EIGHT


async def aiocache() -> None:
    a, b = (load("aiocache").RedisCache(port=int(port), namespace="app") for port in PORTS)
    await a.multi_set([("x", 1), ("y", 2)], ttl=600)
    async with load("aiocache.lock").RedLock(b, "x", lease=60):
        assert await b.increment("x") == 2
    await a.clear("app")
    assert await b.multi_get(["x", "y"]) == [None, None]


def dogpile() -> None:
    options = {"distributed_lock": True, "thread_local_lock": False}
    region = load("dogpile.cache").make_region
    a, b = (region().configure("dogpile.cache.redis", 600, {"url": it, **options}) for it in URLS)
    assert [a.get_or_create("x", lambda: 1), b.get_or_create("x", lambda: 2)] == [1, 1]
    b.delete("x")
    assert a.get_or_create("x", lambda: 3) == 3


def requests_cache() -> None:
    module = load("requests_cache")
    a, b = (module.RedisCache(connection=client) for client in CLIENTS)
    a.responses["page"] = module.CachedResponse(status_code=200)
    assert b.get_response("page").status_code == 200
    b.clear()
    assert not a.contains("page")


def portalocker() -> None:
    module = load("portalocker")
    options = [{"host": "127.0.0.1", "port": int(port)} for port in PORTS]
    a, b = (module.RedisLock("lock", redis_kwargs=it, fail_when_locked=True) for it in options)
    with a:
        try:
            b.acquire()
        except module.AlreadyLocked:
            return
    raise AssertionError("the lock has two holders")


def pottery() -> None:
    module = load("pottery")
    a, b = (module.Redlock(key="lock", masters={client}) for client in CLIENTS)
    with a:
        assert not b.acquire(blocking=False)
        module.RedisDict({"x": 1}, redis=CLIENTS[0], key="dict")
    with b:
        assert dict(module.RedisDict(redis=CLIENTS[1], key="dict")) == {"x": 1}


def python_socketio() -> None:
    listener = CLIENTS[0].pubsub()
    listener.subscribe("socketio")
    listener.get_message(timeout=10)
    load("socketio").RedisManager(URLS[1], write_only=True).emit("news", "hello")
    assert b"hello" in listener.get_message(timeout=10)["data"]


def pyrate_limiter() -> None:
    module = load("pyrate_limiter")
    buckets = [module.RedisBucket.init([module.Rate(5, 600_000)], it, "logins") for it in CLIENTS]
    now = int(time.time() * 1000)
    taken = [it.put(module.RateItem("ada", now + n)) for n, it in enumerate(buckets * 4)]
    assert taken == FIVE_OF_EIGHT
    buckets[0].leak(now + 700_000)
    assert buckets[1].count() == 0


async def cashews() -> None:
    cache = load("cashews").Cache()
    cache.setup(URLS[1])

    async def log_in() -> bool:
        await asyncio.sleep(0.01)
        return True

    for limiter in [cache.slice_rate_limit, cache.rate_limit]:
        limited = limiter(5, 600, action=lambda: 1 / 0)(log_in)
        results = [(await asyncio.gather(limited(), return_exceptions=True))[0] for _ in range(8)]
        assert [it is True for it in results] == FIVE_OF_EIGHT, results


async def channels_redis() -> None:
    a, b = (load("channels_redis.core").RedisChannelLayer([url]) for url in URLS)
    await a.send("jobs", {"type": "news"})
    assert await b.receive("jobs") == {"type": "news"}


def python_redis_lock() -> None:
    a, b = (load("redis_lock").Lock(client, "lock") for client in CLIENTS)
    with a:
        assert not b.acquire(blocking=False)


def limits() -> None:
    module = load("limits")
    limiter = module.strategies.MovingWindowRateLimiter(module.storage.RedisStorage(URLS[1]))
    assert [limiter.hit(module.parse("5/day"), "ada") for _ in range(8)] == FIVE_OF_EIGHT


async def fastapi_cache() -> None:
    client = load("redis.asyncio").from_url(URLS[1])
    backend = load("fastapi_cache.backends.redis").RedisBackend(client)
    await backend.set("app:x", b"1", 600)
    await backend.clear("app")
    assert await backend.get("app:x") is None


if coroutine := globals()[NAME.replace("-", "_")]():
    asyncio.run(coroutine)
print("passed")
