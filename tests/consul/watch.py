"""Prints the ports of the healthy instances of `web` after each change, with either Python library.

First it uses the calls of a service that reports its own health.
"""

import sys

import consul

client = consul.Consul(host=sys.argv[1], port=int(sys.argv[2]))
name = sys.argv[3]
assert client.agent.service.register(name, port=1, check=consul.Check.ttl("60s"))
assert client.agent.check.ttl_pass(f"service:{name}")
assert client.agent.services()[name]["Port"] == 1
assert name in client.catalog.services()[1]
assert client.catalog.service(name)[1][0]["ServicePort"] == 1
assert client.agent.service.deregister(name)
assert client.status.leader()

index = None
while True:
    index, instances = client.health.service("web", passing=True, index=index, wait="5s")
    print([instance["Service"]["Port"] for instance in instances], flush=True)
