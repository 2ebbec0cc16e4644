"""Programs in Python that use Redis. Arguments: the name of one, and three ports."""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module as load  # mypy would not find these libraries
from typing import Any

URLS = [f"redis://127.0.0.1:{port}/0" for port in sys.argv[2:]]
DJANGO_CACHE = "django.core.cache.backends.redis.RedisCache"


def together(work: Callable[[Any], Any], clients: list[Any]) -> list[Any]:
    with ThreadPoolExecutor(len(clients)) as pool:
        return list(pool.map(work, clients))


def connect() -> list[Any]:
    return [load("redis").Redis.from_url(url) for url in URLS]


def django_caches(backend: str, **more: object) -> list[Any]:
    caches = {url: {"BACKEND": backend, "LOCATION": url} for url in URLS}
    load("django.conf").settings.configure(CACHES=caches, SECRET_KEY="test", **more)
    load("django").setup()
    return [load("django.core.cache").caches[url] for url in URLS]


def django_sessions() -> None:
    django_caches(DJANGO_CACHE)

    def session(at: int, key: str | None = None) -> Any:
        load("django.conf").settings.SESSION_CACHE_ALIAS = URLS[at]
        return load("django.contrib.sessions.backends.cache").SessionStore(key)

    visit = session(0)
    visit["cart"] = "tea"
    visit.save()
    login = session(1, visit.session_key)
    login.cycle_key()  # as `auth.login` does
    login["user"] = "ada"
    login.save()
    assert dict(session(2, login.session_key)) == {"cart": "tea", "user": "ada"}
    assert not dict(session(2, visit.session_key))
    session(2, login.session_key).flush()
    assert not dict(session(0, login.session_key))


def django_cache(backend: str = DJANGO_CACHE) -> list[Any]:
    a, b, c = caches = django_caches(backend)
    assert sum(together(lambda it: it.add("once", 1), caches)) == 1
    assert [a.get_or_set("first", "a"), b.get_or_set("first", "b")] == ["a", "a"]
    assert sorted(together(lambda it: it.incr("once"), caches * 2)) == [2, 3, 4, 5, 6, 7]
    many = {f"key{n}": [n] for n in range(10)}
    a.set_many(many, 600)
    assert b.get_many(many) == many
    assert c.touch("key0", 900) and c.delete("key0") and not a.touch("key0", 900)
    c.clear()
    assert not a.get_many([*many, "once"])
    return caches


def django_redis() -> None:
    a, b, c = django_cache("django_redis.cache.RedisCache")
    a.set_many({"page1": 1, "page2": 2, "other": 3}, 600)
    assert b.delete_pattern("page*") == 2 and c.keys("*") == ["other"]
    assert 400 < c.ttl("other") <= 600
    with a.lock("lock"):
        assert not b.lock("lock").acquire(blocking=False)
    assert b.lock("lock").acquire(blocking=False)


def flask_app(**settings: object) -> Any:
    app = load("flask").Flask("site")
    app.config.update(settings, TESTING=True)
    return app


def flask_session() -> None:
    session = load("flask").session

    def visit() -> str:
        session["visits"] = session.get("visits", 0) + 1
        return str(session["visits"])

    def site(client: Any) -> Any:
        app = flask_app(SESSION_TYPE="redis", SESSION_REDIS=client)
        load("flask_session").Session(app)
        app.get("/")(visit)
        app.get("/logout")(lambda: session.clear() or "")
        return app.test_client(use_cookies=False)

    a, b, c = map(site, connect())
    cookie = {"Cookie": a.get("/").headers["Set-Cookie"].split(";")[0]}
    assert [it.get("/", headers=cookie).text for it in [b, c, a]] == ["2", "3", "4"]
    b.get("/logout", headers=cookie)
    assert c.get("/", headers=cookie).text == "1"


def flask_caching() -> None:
    apps = [flask_app(CACHE_TYPE="RedisCache", CACHE_REDIS_URL=url) for url in URLS]
    a, b, c = caches = [load("flask_caching").Cache(app) for app in apps]
    assert sum(map(bool, together(lambda it: it.add("once", 1), caches))) == 1
    a.set_many({"x": 1, "y": [2]})
    assert b.get_many("x", "y") == [1, [2]]
    assert c.clear() and a.get_many("x", "y", "once") == [None] * 3


def flask_limiter() -> None:
    def site(url: str) -> Any:
        app = flask_app()
        limiter(lambda: "ada", app=app, storage_uri=url, default_limits=["5/hour"])
        app.get("/")(lambda: "")
        return app

    limiter = load("flask_limiter").Limiter
    sites = [site(url) for url in URLS]
    seen = sorted(together(lambda it: it.test_client().get("/").status_code, sites * 10))
    assert seen == [200] * 5 + [429] * 25, seen


def redis_py_lock() -> None:
    turns = []

    def take_turns(client: Any) -> None:
        for _ in range(4):
            with client.lock("lock", timeout=600, sleep=0.02, blocking_timeout=60) as lock:
                turns.append("in")
                assert lock.extend(600) and client.ttl("lock") > 600 and lock.reacquire()
                time.sleep(0.02)
                turns.append("out")

    together(take_turns, connect())
    assert turns == ["in", "out"] * 12, turns


def redis_py_pipeline() -> None:
    a, b, c = clients = connect()
    batch = a.pipeline(transaction=False)
    batch.set("x", 1).incr("y").hset("z", "f", 3).expire("z", 600).get("x")
    assert batch.execute() == [True, 1, 1, True, b"1"]
    assert b.pipeline().mget("x", "y").hgetall("z").execute() == [[b"1", b"1"], {b"f": b"3"}]

    def double(pipeline: Any) -> None:
        value = int(pipeline.get("x"))
        pipeline.multi()
        pipeline.set("x", 2 * value)

    together(lambda it: it.transaction(double, "x"), clients * 3)
    assert c.get("x") == b"512"


def divide(a: int, b: int) -> int:
    return a // b


def celery(broker: str) -> None:
    """The caller learns of results through pub/sub, at another port than the worker's."""
    worker, caller, other = (load("celery").Celery(broker=broker, backend=url) for url in URLS)
    worker.conf.broker_transport_options = {"polling_interval": 0.05}
    worker.task(name="divide")(divide)
    good, bad = (caller.send_task("divide", (42, it)) for it in [6, 0])
    with load("celery.contrib.testing.worker").start_worker(worker, perform_ping_check=False):
        assert good.get(timeout=30) == 7
        assert isinstance(bad.get(timeout=30, propagate=False), ZeroDivisionError)
    assert other.AsyncResult(good.id).result == 7
    bad.forget()
    assert other.AsyncResult(bad.id).state == "PENDING"


def rq() -> None:
    a, b, _ = connect()
    job = load("rq").Queue(connection=a).enqueue("operator.add", 3, 4)
    load("rq").SimpleWorker(["default"], connection=b).work(burst=True)
    assert job.return_value() == 7


def outage() -> None:
    """Prints the error that the client raises."""
    try:
        connect()[0].incr("visits")
    except load("redis").ResponseError as error:
        print(error)


PROGRAMS: dict[str, Callable[[], object]] = {
    "django-sessions": django_sessions,
    "django-cache": django_cache,
    "django-redis": django_redis,
    "flask-session": flask_session,
    "flask-caching": flask_caching,
    "flask-limiter": flask_limiter,
    "redis-py-lock": redis_py_lock,
    "redis-py-pipeline": redis_py_pipeline,
    "celery-results": lambda: celery("memory://"),
    "celery-broker": lambda: celery(URLS[0]),
    "rq": rq,
    "outage": outage,
}
PROGRAMS[sys.argv[1]]()
print("passed", file=sys.__stdout__)  # Celery redirects the usual output
