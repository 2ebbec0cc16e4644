"""A host pauses for 4 s: Traefik drops it from a shared service, and keeps its sole service.

One Traefik asks an agent. Another asks nginx, which gives each request to the next of three agents.
"""

import json
import signal
import time
from pathlib import Path

from tests.harness import Agent, Process, free_port, peers, request, require, wait_long

PAUSE_SECONDS = 4
SAMPLE_SECONDS = 0.05
# The witnesses of a pause are sometimes too late for any lookup to change.
PAUSES_MAX = 5
CALM = {"shared": 2, "sole": 1}
NGINX = """
daemon off; master_process off; pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path .; proxy_temp_path .;
    fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    upstream agents {{ {servers} }}
    server {{
        listen {address};
        location / {{
            proxy_pass http://agents;
            proxy_set_header Host $http_host;
            proxy_read_timeout 11m;
        }}
    }}
}}
"""


class Traefik:
    def __init__(self, name: str, endpoint: str) -> None:
        self.name = name
        self.api = f"127.0.0.1:{free_port()}"
        flags = [
            f"--entrypoints.web.address=127.0.0.1:{free_port()}",
            f"--entrypoints.traefik.address={self.api}",
            "--api.insecure=true",
            "--global.checkNewVersion=false",
            f"--providers.consulcatalog.endpoint.address={endpoint}",
            "--providers.consulcatalog.watch=true",
            "--providers.providersThrottleDuration=10ms",  # or it would sleep through a short gap
        ]
        self.process = Process(f"traefik-{name}", [peers.path("traefik"), *flags])

    def servers(self) -> dict[str, int]:
        """The number of servers of each service that it routes to."""
        try:
            status, text = request(self.api, "GET", "/api/http/services")
        except ConnectionRefusedError:  # it is still starting
            return {}

        services = json.loads(text) if status == 200 else []
        return {
            service["name"].partition("@")[0]: len(service["loadBalancer"].get("servers", []))
            for service in services
            if service["provider"] == "consulcatalog"
        }


def start_agents() -> list[Agent]:
    Path("agent.toml").write_text("hashed_indexes = true")
    first = Agent("n1", profile="lan", config="agent.toml").start()
    others = [
        Agent(f"n{number}", first, profile="lan", config="agent.toml") for number in [2, 3, 4]
    ]
    return [first, *(agent.start() for agent in others)]


def start_balancer(agents: list[Agent]) -> str:
    address = f"127.0.0.1:{free_port()}"
    servers = " ".join(f"server {agent.http};" for agent in agents)
    Path("nginx.conf").write_text(NGINX.format(servers=servers, address=address))
    flags = ["-e", "stderr", "-p", Path.cwd(), "-c", "nginx.conf"]
    Process("nginx", [*peers.command("nginx"), *flags])
    return address


def pause(agent: Agent, proxies: list[Traefik]) -> set[str]:
    """Returns the proxies that have dropped the agent's shared instance meanwhile."""
    have_dropped = set()

    def sample(seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for proxy in proxies:
                servers = proxy.servers()
                require(servers.get("sole") == 1, f"the {proxy.name} Traefik has only {servers}")
                if servers.get("shared") == 1:
                    have_dropped.add(proxy.name)
            time.sleep(SAMPLE_SECONDS)

    agent.send_signal(signal.SIGSTOP)
    sample(PAUSE_SECONDS)
    agent.send_signal(signal.SIGCONT)
    sample(PAUSE_SECONDS)
    return have_dropped


def main() -> None:
    *steady, pausing = start_agents()
    instances = [(steady[0], "shared"), (pausing, "shared"), (pausing, "sole")]
    for port, (agent, name) in enumerate(instances, 8001):
        agent.put("/v1/agent/service/register", {"Name": name, "Port": port})
    proxies = [Traefik("direct", steady[0].http), Traefik("balanced", start_balancer(steady))]

    def has_all_servers() -> bool:
        return all(CALM.items() <= proxy.servers().items() for proxy in proxies)

    wait_long("both have all servers", has_all_servers)
    waiting = {proxy.name for proxy in proxies}
    for count in range(1, PAUSES_MAX + 1):
        waiting -= pause(pausing, proxies)
        wait_long("both have all servers again", has_all_servers)
        if not waiting:
            print(f"both kept the sole instance, and dropped the shared one by pause {count}")
            break
    require(not waiting, f"{waiting} never dropped the shared instance")


if __name__ == "__main__":
    main()
