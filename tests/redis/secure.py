"""Uses the TLS ports with redis-py's cluster client. Arguments: a port, a certificate, its key."""

import importlib
import sys

# It is installed only for this test, so mypy would not find it.
redis = importlib.import_module("redis")


def main() -> None:
    port, certificate, key = sys.argv[1:]
    options = {"host": "127.0.0.1", "port": int(port), "ssl": True, "ssl_ca_certs": certificate}
    cluster = redis.RedisCluster(**options, ssl_certfile=certificate, ssl_keyfile=key)
    assert len(cluster.get_primaries()) == 3
    for n in range(30):
        assert cluster.set(f"tls:{n}", n) and cluster.get(f"tls:{n}") == b"%d" % n
    try:
        redis.Redis(**options, retry=None).ping()
    except redis.ConnectionError:
        return
    raise SystemExit("FAILED: a client without a certificate got an answer")


main()
