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
    "python": """django-sessions django-cache django-redis* flask-session* flask-caching*
        flask-limiter redis-py-lock redis-py-pipeline celery-results celery-broker* rq""",
    "node": """express-session* keyv redlock rate-limiter-flexible express-rate-limit socket.io
        bullmq*""",
    "php": "laravel symfony-cache php-sessions php-locked-sessions",
    "ruby": "rails-cache* rack-attack* sidekiq*",
}
LANGUAGES = {it.rstrip("*"): key for key, names in PROGRAMS.items() for it in names.split()}
USUAL = [it for names in PROGRAMS.values() for it in names.split() if not it.endswith("*")]
QUEUES = ["celery-broker", "rq", "bullmq", "sidekiq"]
REASON = r".*(?:job queues|key prefix).*"
PHP_EXTENSIONS = ["ctype", "mbstring", "igbinary", "redis"]
RUBY_LIBRARIES = ["ruby/vendor_ruby", "ruby/[0-9]*", "*/ruby/[0-9]*", "*/ruby/vendor_ruby/*"]


def launcher(language: str, peer: str = "programs", script: str = "apps") -> list[str]:
    root = peers.folder(f"{language}-{peer}")

    def find(*patterns: str) -> list[str]:
        """The folder lacks those of Debian's packages that the system has."""
        places = [root / "usr", Path("/usr")]
        return [str(it) for each in patterns for place in places for it in place.glob(each)]

    if language == "python":
        return ["env", f"PYTHONPATH={root}", sys.executable, f"{APPS}/{script}.py"]
    if language == "node":
        return ["env", f"NODE_PATH={root}/node_modules", "node", f"{APPS}/{script}.js"]
    env = ["env", f"LD_LIBRARY_PATH={root}/usr/lib/x86_64-linux-gnu"]
    if language == "php":
        lines = [f"extension={find(f'lib/php/*/{it}.so')[0]}" for it in PHP_EXTENSIONS]
        Path("php.ini").write_text(
            "\n".join([*lines, f"include_path={':'.join(find('share/php'))}"])
        )
        env += [f"PHPRC={os.getcwd()}", "PHP_INI_SCAN_DIR="]
        return [*env, find("bin/php[0-9]*")[0], f"{APPS}/{script}.php"]
    gems = find("share/rubygems-integration/*", "lib/*/rubygems-integration/*", "lib/ruby/gems/*")
    env += [f"GEM_PATH={':'.join(gems)}"]
    libraries = ":".join(find(*(f"lib/{it}" for it in RUBY_LIBRARIES)))
    return [*env, f"RUBYLIB={libraries}", find("bin/ruby[0-9]*")[0], f"{APPS}/{script}.rb"]


def failure(name: str, ports: list[int]) -> str:
    """What the program prints if it fails."""
    words = [*launcher(LANGUAGES[name]), name, *map(str, ports)]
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
    return False, f"must fail with the reason, but has the refusals {refused}: {printed}"


def main() -> None:
    names = list(LANGUAGES) if sys.argv[1:] == ["all"] else sys.argv[1:] or USUAL
    require(set(names) <= set(LANGUAGES), f"{names}: expected `all`, or some of {list(LANGUAGES)}")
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
