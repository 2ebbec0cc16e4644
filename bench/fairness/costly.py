"""Costly requests, most of them at a limit. Each function prepares a server, and returns one."""

import base64
import json
from collections.abc import Callable, Iterable
from typing import NamedTuple
from urllib.parse import quote

from contenders import MANAGEMENT, Client, Server, command

INSTANCES = 10_000
WEB = "/v1/health/service/web?passing&stale"
# The number differs each time, which keeps caches from answering.
Request = Callable[[Client, int], object]


class Load(NamedTuple):
    title: str
    prepare: Callable[[Server], Request]
    clients: int = 4


def getting(path: str) -> Callable[[Server], Request]:
    return lambda _: lambda client, number: client.get(path.replace("NUMBER", str(number)))


def sending(commands: bytes) -> Request:
    return lambda client, _: client.pipeline(commands)


def transaction(_: Server) -> Request:
    value = base64.b64encode(bytes(5000)).decode()
    steps = [{"KV": {"Verb": "set", "Key": f"locks/t{key}", "Value": value}} for key in range(64)]
    body = json.dumps(steps).encode()
    return lambda client, _: client.put("/v1/txn", body)


def listing(server: Server) -> Request:
    setup = Client(server)
    for key in range(40):
        setup.put(f"/v1/kv/large/{key}", bytes(512 << 10))
    return lambda client, _: client.get("/v1/kv/large/?recurse")


def repeated_fields(_: Server) -> Request:
    rules = f'key "{"k" * 60_000}" {{ {"a=1 " * 15_000}}}'
    return lambda client, _: client.put("/v1/acl/policy", {"Name": "p", "Rules": rules}, MANAGEMENT)


def many_policies(server: Server) -> Request:
    setup = Client(server)
    setup.put("/v1/kv/small", b"1")
    links = []
    for policy in range(256):
        rules = "".join(f'key "{rule}/{policy}" {{ policy = "read" }}\n' for rule in range(3000))
        created = setup.put("/v1/acl/policy", {"Name": f"p{policy}", "Rules": rules}, MANAGEMENT)
        links.append({"ID": created["ID"]})

    def first_use(client: Client, number: int) -> None:
        others = [link for link in links if link != links[number % len(links)]]
        token = client.put("/v1/acl/token", {"Policies": others}, MANAGEMENT)
        client.get("/v1/kv/small", token["SecretID"])
        client.send("DELETE", f"/v1/acl/token/{token['AccessorID']}", None, MANAGEMENT)
        client.receive()

    return first_use


def reload(server: Server) -> Request:
    lines = (f'services {{ name="s{number}" port=1 }}\n' for number in range(9000))
    (server.services / "many.hcl").write_text("".join(lines))
    return lambda client, _: client.put("/v1/agent/reload")


def resolving(_: Server) -> Request:
    return lambda client, _: client.resolve("web.service.consul", 65_000)


def prepared_query(server: Server) -> Request:
    setup = Client(server)
    setup.send("POST", "/v1/query", {"Name": "web", "Service": {"Service": "web"}})
    setup.receive()
    return lambda client, _: client.resolve("web.query.consul", 65_000)


def patterns(server: Server) -> Request:
    elements = ("a" * 4000 + str(number) for number in range(16))
    Client(server).pipeline(command("SADD", "long", *elements))
    return sending(command("SSCAN", "long", 0, "MATCH", f"*{'a' * 1022}b") * 40)


def similar_arguments(_: Server) -> Request:
    start = '{"type":"order.created","tenant":"acme-corporation","id":"'
    end = '","status":"pending","region":"eu-west-1"}'
    records = (f"{start}{number:06}{end}" for number in range(60_000))
    return sending(command("EVAL", "return #ARGV", 0, *records))


def long_script(_: Server) -> Request:
    return sending(command("EVAL", "for i = 1, 19e6 do end", 0))


def large_values(server: Server) -> Request:
    Client(server).pipeline(command("SET", "large", "v" * (512 << 10)))
    return sending(command("GET", "large") * 64)


def many_keys(_: Server) -> Request:
    return sending(command("MGET", *range(65_535)))


def large_set(server: Server) -> Request:
    for first in range(0, 200_000, 20_000):
        Client(server).pipeline(command("SADD", "many", *range(first, first + 20_000)))
    return sending(command("SUNION", "many", "long"))


def in_transaction(commands: Iterable[bytes]) -> bytes:
    return command("MULTI") + b"".join(commands) + command("EXEC")


def new_ranking(_: Server) -> Request:
    additions = (command("ZADD", "new", rank, f"{rank:036}") for rank in range(2000))
    return sending(in_transaction([command("DEL", "new"), *additions]))


def changed_ranking(server: Server) -> Request:
    pairs = (word for rank in range(5000) for word in (rank, f"{rank:036}"))
    Client(server).pipeline(command("ZADD", "ranks", *pairs))

    increments = (command("ZINCRBY", "ranks", 7, f"{16 * step:036}") for step in range(300))
    return sending(in_transaction(increments))


FILTER = quote('Checks.Output matches "(.?){300}#" or ' * 106)

# A peer is still busy long after the last load of a list, so each list gets new servers.
ON_LARGE_CATALOG = [
    Load("a lookup that no cache has", getting(f"{WEB}&filter=Service.Port!=1NUMBER00")),
    Load("all checks, indented", getting("/v1/health/state/any?pretty&filter=Name!=nNUMBER")),
    Load("a listing of 40 values of 512 KiB", listing),
    Load("a transaction of 64 writes", transaction),
    Load("DNS: SRV records in 65,000 bytes", resolving),
    Load("DNS: the same of a prepared query", prepared_query),
    Load("the prepared query over HTTP", getting("/v1/query/web/execute")),
    Load("4 kB of patterns in a filter", getting(f"{WEB}&filter={FILTER}Service.Port==NUMBER")),
]
OF_ADMINISTRATORS = [
    Load("a policy with 15,000 repeated fields", repeated_fields, clients=1),
    Load("a new token with 255 policies of 3,000 rules", many_policies, clients=1),
    Load("a reload with 9,000 services in HCL", reload, clients=1),
]
OF_REDIS = [
    Load("`EVAL` with 60,000 similar arguments", similar_arguments),
    Load("`EVAL` of 19 million instructions", long_script),
    Load("64 times `GET` of 512 KiB", large_values),
    Load("`MGET` of 65,535 keys", many_keys),
    Load("`SUNION` with 200,000 elements", large_set),
    Load("`MULTI` with 2,000 times `ZADD`", new_ranking),
    Load("`MULTI` with 300 times `ZINCRBY` among 5,000", changed_ranking),
    Load("40 times `SSCAN` with a pattern of 1 KiB", patterns),
]
