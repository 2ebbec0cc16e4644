"""Runs unmodified programs against three agents, and against Valkey as the control.

Arguments name programs, or `all`. Each script in apps/ takes a program's name and three ports.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.harness import LONG_PATIENCE, Cluster, peers, require
from tests.redis.servers import refusals, start, start_valkey

APPS = Path(__file__).parent / "apps"
# Those with a star run only if they are named.
PROGRAMS = {
    "python-programs": """django-sessions django-cache django-redis* flask-session* flask-caching*
        flask-limiter redis-py-lock redis-py-pipeline celery-results celery-broker* rq""",
    "node-programs": """express-session* keyv redlock rate-limiter-flexible express-rate-limit
        socket.io bullmq*""",
    "php": "laravel symfony-cache php-sessions php-locked-sessions",
    "ruby": "rails-cache* rack-attack* sidekiq*",
}
PEER_OF = {it.rstrip("*"): key for key, names in PROGRAMS.items() for it in names.split()}
USUAL = [it for names in PROGRAMS.values() for it in names.split() if not it.endswith("*")]
QUEUES = ["celery-broker", "rq", "bullmq", "sidekiq"]
REASON = r".*(?:job queues|key prefix).*"
PHP_EXTENSIONS = ["ctype", "mbstring", "igbinary", "redis"]
RUBY_LIBRARIES = ["ruby/vendor_ruby", "ruby/[0-9]*", "*/ruby/[0-9]*", "*/ruby/vendor_ruby/*"]


def launcher(peer: str, script: str = "apps") -> list[str]:
    """The command that runs a script with the libraries of a peer, such as `node-programs`."""
    root, language = peers.folder(peer), peer.partition("-")[0]
    if language == "python":
        # This Python would look for its time zones in the folder in which it was unpacked.
        env = ["env", f"PYTHONPATH={root}", f"PYTHONTZPATH={peers.folder('python')}/share/zoneinfo"]
        return [*env, *peers.command("python3"), f"{APPS}/{script}.py"]
    if language == "node":
        modules = f"NODE_PATH={root}/node_modules"
        return ["env", modules, *peers.command("node"), f"{APPS}/{script}.js"]

    # A peer of the system's own release lacks the packages that the system has. A peer of a later
    # release has them all, and its programs need its own C library.
    libraries = root / "usr/lib/x86_64-linux-gnu"
    is_complete = peers.PEERS[peer].fetch is peers.later_debian
    places = [root / "usr"] if is_complete else [root / "usr", Path("/usr")]
    loader = [f"{libraries if is_complete else '/lib64'}/ld-linux-x86-64.so.2"]
    loader += ["--library-path", str(libraries)]

    def find(*patterns: str) -> list[str]:
        return [str(it) for each in patterns for place in places for it in place.glob(each)]

    if language == "php":
        lines = [f"extension={find(f'lib/php/*/{it}.so')[0]}" for it in PHP_EXTENSIONS]
        Path("php.ini").write_text(
            "\n".join([*lines, f"include_path={':'.join(find('share/php'))}"])
        )
        env = ["env", f"PHPRC={os.getcwd()}", "PHP_INI_SCAN_DIR="]
        return [*env, *loader, find("bin/php[0-9]*")[0], f"{APPS}/{script}.php"]

    gems = find("share/rubygems-integration/*", "lib/*/rubygems-integration/*", "lib/ruby/gems/*")
    ruby_libraries = find(*(f"lib/{it}" for it in RUBY_LIBRARIES))
    env = ["env", f"GEM_PATH={':'.join(gems)}", f"RUBYLIB={':'.join(ruby_libraries)}"]
    return [*env, *loader, find("bin/ruby[0-9]*")[0], f"{APPS}/{script}.rb"]


def failure(name: str, ports: list[int]) -> str:
    """What the program prints if it fails."""
    words = [*launcher(PEER_OF[name]), name, *map(str, ports)]
    done = subprocess.run(words, text=True, capture_output=True, timeout=LONG_PATIENCE, check=False)
    # Node.js also ends without an error when it waits for something that cannot come.
    has_passed = not done.returncode and done.stdout.endswith("passed\n")
    return "" if has_passed else f"exit code {done.returncode}\n{done.stdout}{done.stderr}"


def check(name: str, cluster: Cluster, ports: list[int], valkey: int) -> tuple[bool, str]:
    if control := failure(name, [valkey] * 3):
        return False, f"fails even with Valkey: {control}"
    before = refusals(*cluster.agents.values())
    printed = failure(name, ports)
    # Frameworks hide errors, so the agents' count matters too.
    refused = sorted(refusals(*cluster.agents.values()) - before)
    if name not in QUEUES:
        works = not printed and not refused
        return works, "works" if works else f"fails, with the refusals {refused}: {printed}"
    if refused and (reasons := re.findall(REASON, printed)):
        return True, f"is refused: {reasons[0].strip()[-250:]}"
    if name == "bullmq" and "'cmsgpack'" in printed:
        return True, "fails, because its scripts use cmsgpack before they reach a list"
    return False, f"must fail with the reason, but has the refusals {refused}: {printed}"


def main() -> None:
    names = list(PEER_OF) if sys.argv[1:] == ["all"] else sys.argv[1:] or USUAL
    require(set(names) <= set(PEER_OF), f"{names}: expected `all`, or some of {list(PEER_OF)}")
    failed = []
    with Cluster() as cluster:
        ports, (_, valkey) = start(cluster, "abc"), start_valkey()
        for name in names:
            # The last of these agents has no store, and passes all requests on.
            is_right, verdict = check(name, cluster, ports[1:], valkey)
            print(name, verdict, flush=True)
            failed += [] if is_right else [name]
    require(not failed, ", ".join(failed))


if __name__ == "__main__":
    main()
