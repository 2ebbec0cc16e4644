"""Runs libraries that the port was not tuned for, with Valkey as the control.

Without arguments it runs five. Each script in apps/ takes a name, a key prefix and two ports.
"""

import subprocess
import sys

from tests.harness import Cluster, require
from tests.redis.programs import launcher
from tests.redis.servers import ask, refusals, start, start_valkey

LIBRARIES = {
    "python-libraries": """django-ratelimit django-constance django-defender slowapi aiocache
        dogpile requests-cache portalocker pottery python-socketio pyrate-limiter cashews
        channels-redis django-cacheops python-redis-lock limits fastapi-cache""",
    "node-libraries": """fastify-rate-limit graphql-subscriptions unstorage koa-ratelimit
        redis-semaphore bottleneck rsmq client-side-cache""",
    "php": """symfony-sessions laravel-tags php-lock symfony-lock symfony-rate-limiter
        symfony-semaphore symfony-tags laravel-funnel""",
    "ruby": "moneta",
    "ruby-trixie": "action-cable",
    "ruby-bookworm": "rollout redis-rack",
}
PEER_OF = {name: peer for peer, names in LIBRARIES.items() for name in names.split()}
USUAL = ["symfony-lock", "symfony-semaphore", "koa-ratelimit", "redis-semaphore", "bottleneck"]
# The guide does not recommend Laravel's tags even so, because a tag can outgrow a sorted set.
NEED_PREFIX = ["bottleneck", "django-cacheops", "laravel-funnel", "laravel-tags", "rsmq"]
# It tries keys of other slots in a script, and deletes them itself after the error.
HANDLED = {"symfony-tags": ["EVAL CROSSSLOT"]}
FAIL = ["channels-redis", "python-redis-lock", "limits", "fastapi-cache", "client-side-cache"]


def failure(name: str, prefix: str, ports: list[int]) -> str:
    ask(ports[0], b"FLUSHALL")
    words = [*launcher(PEER_OF[name], "further"), name, prefix, *map(str, ports)]
    done = subprocess.run(["timeout", "60", *words], text=True, capture_output=True, check=False)
    return "" if done.stdout.endswith("passed\n") else f"fails: {done.stdout}{done.stderr}"


def is_as_documented(name: str, cluster: Cluster, ports: list[int], valkey: int) -> bool:
    prefix = "{app}" if name in NEED_PREFIX else ""
    if control := failure(name, prefix, [valkey] * 2):
        print(f"{name}, even with Valkey, {control}", flush=True)
        return False

    before = refusals(*cluster.agents.values())
    printed = failure(name, prefix, ports)
    refused = sorted(refusals(*cluster.agents.values()) - before)
    if name in FAIL:
        print(f"{name} is refused: {refused}", flush=True)
        return bool(printed and refused)

    print(name, prefix, printed or "works", *refused, flush=True)
    return not printed and refused == HANDLED.get(name, [])


def main() -> None:
    names = sys.argv[2:] or (list(PEER_OF) if sys.argv[1:] else USUAL)
    with Cluster() as cluster:
        ports = start(cluster, "abc")[2:]
        _, valkey = start_valkey()
        failed = [name for name in names if not is_as_documented(name, cluster, ports, valkey)]
    require(not failed, ", ".join(failed))


main()
