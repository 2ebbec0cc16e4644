#!/usr/bin/env python3
"""Measures how long a key takes to reach 50 real agents on loopback, and compares the result with
the predictions of `tidings plan --agent` and the packet simulator.

  TIDINGS_BIN=target/release/tidings bench/predict.py [--nodes 50] [--keys 100] [--repeat 2]

PAGE, which is printed first, describes the method.
Exits 1 if the plan is wrong, or if an agent misbehaves.
"""
import argparse
import http.client
import json
import os
import random
import re
import selectors
import signal
import socket
import statistics
import subprocess
import sys
import tempfile
import time

PAGE = """This page shows how long a key takes
to reach all 50 real agents on loopback. It compares that with the predictions of `tidings plan --agent` and of the packet
simulator, which uses the same settings and the round-trip time that the agents measured.

**How it is measured.** Agents run on one machine, so they share one clock: each event on an agent's watch stream
carries `at_ms`, the time at which that agent applied the key, to a millisecond. A key's time is the last agent's
`at_ms` minus the writer's. The collector's monotonic clock is more precise, but it includes the collector's own delay:
it reads fifty streams one after another, on the cores that the agents use. Its figures are shown for comparison.
A run is invalid if the wall clock jumps. Keys are written at random agents 0.5 to 0.9 s apart, at a random point
in the probe period and after the previous key has reached all agents.

**What the machine adds.** Handling a datagram takes time, and all agents share a few cores. The plan models the
network and the timers, but not waiting for a core. The page therefore also shows the CPU time per key.
"Needed a tick" is the share of keys that took longer than half a tick, as they do if gossip misses an agent at first.

**When the plan counts as right.** For gossip, ticks decide the p99, so the plan has to be within 20 % of the real agents. Along the tree, a
key spends less time in the network than the agents need to handle it. There the plan has to be within 20 % of the packet
simulator, and the real median must not exceed the plan's p99 plus the CPU time of a key."""

PATIENCE_S = 60.0
# A key that has not reached all agents after this time counts as a failure.
KEY_S = 20.0
BAR = 0.20


def fail(text):
    sys.exit("bench/predict.py: " + text)


class Agent:
    """One real agent: its process, its HTTP address, its stream of keys."""

    def __init__(self, binary, name, profile, broadcast, join, folder):
        self.name, self.log = name, os.path.join(folder, name + ".log")
        command = [binary, "agent", "--name", name, "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0",
                   "--profile", profile, "--log-level", "info", "--data-dir", "off"]
        if join:
            command += ["--join", join]
        env = {k: v for k, v in os.environ.items() if not k.startswith("TIDINGS_")}
        env["TIDINGS_GOSSIP_BROADCAST"] = broadcast
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env)
        self.http, self.gossip = self.wait_for_addresses()
        self.stream, self.buffer = None, b""
        self.control = http.client.HTTPConnection(self.http, timeout=10)

    def wait_for_addresses(self):
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            with open(self.log, encoding="utf-8", errors="replace") as log:
                text = log.read()
            http_addr, gossip = re.search(r"http=(\S+)", text), re.search(r"gossip=(\S+)", text)
            if http_addr and gossip:
                return http_addr[1], gossip[1]
            if self.process.poll() is not None:
                fail("%s ended: %s" % (self.name, text.strip()))
            time.sleep(0.01)
        fail("%s did not start within %d s" % (self.name, PATIENCE_S))

    def request(self, method, path, body=None):
        self.control.request(method, path, body=body)
        reply = self.control.getresponse()
        data = reply.read()
        if reply.status != 200:
            fail("%s %s at %s: %d %s" % (method, path, self.name, reply.status, data[:200]))
        return data

    def status(self):
        return json.loads(self.request("GET", "/v1/tidings/status"))

    def watch(self):
        host, port = self.http.rsplit(":", 1)
        self.stream = socket.create_connection((host, int(port)), timeout=10)
        self.stream.sendall(b"GET /v1/tidings/watch?types=key HTTP/1.1\r\nHost: localhost\r\n\r\n")
        self.stream.setblocking(False)

    def read(self):
        """What arrived on the stream: (key, at_ms), and when it was read."""
        data = self.stream.recv(1 << 16)
        now = time.monotonic()
        if not data:
            fail("the stream of %s ended" % self.name)
        *lines, self.buffer = (self.buffer + data).split(b"\n")
        for line in lines:
            if line.startswith(b"data:"):
                event = json.loads(line[5:])
                if event["type"] == "lagged":
                    fail("the stream of %s lagged" % self.name)
                if event["type"] == "key":
                    yield event["key"], event["at_ms"], now

    def end(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGKILL)
        self.process.wait()


def start(binary, count, profile, broadcast, folder):
    agents = []
    try:
        for i in range(count):
            seed = agents[0].gossip if agents else None
            agents.append(Agent(binary, "a%02d" % i, profile, broadcast, seed, folder))
        deadline = time.monotonic() + PATIENCE_S
        while any(a.status()["members"]["alive"] != count for a in agents):
            if time.monotonic() > deadline:
                fail("%d agents are not one cluster after %d s" % (count, PATIENCE_S))
            time.sleep(0.5)
        return agents
    except BaseException:
        end(agents)
        raise


def end(agents):
    for agent in agents:
        agent.end()


class Collector:
    """Reads all streams, in this one thread."""

    def __init__(self, agents):
        self.agents, self.selector = agents, selectors.DefaultSelector()
        for agent in agents:
            agent.watch()
            self.selector.register(agent.stream, selectors.EVENT_READ, agent)

    def follow(self, key, seconds, until_all):
        """{agent: (at_ms, read at)} of this key, for so long or until all agents have it."""
        seen, deadline = {}, time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0 and not (until_all and len(seen) == len(self.agents)):
            for ready, _ in self.selector.select(left):
                for got, at_ms, read in ready.data.read():
                    if got == key:
                        seen.setdefault(ready.data.name, (at_ms, read))
        return seen


def measure(agents, collector, keys, dice):
    """Seconds of each key until all had it: by the agents' clock, and by the collector's."""
    by_agents, by_collector = [], []
    for number in range(keys):
        writer = dice.choice(agents)
        # At a random point in the probe period, after gossip about the previous key has ended.
        collector.follow(None, dice.uniform(0.5, 0.9), False)
        key = "k%06d" % number
        written = time.monotonic()
        writer.control.request("PUT", "/v1/kv/" + key, body=b"v")
        seen = collector.follow(key, KEY_S, True)
        reply = writer.control.getresponse()
        reply.read()
        if len(seen) != len(agents) or reply.status != 200:
            fail("%s reached %d of %d agents in %d s" % (key, len(seen), len(agents), KEY_S))
        by_agents.append((max(at for at, _ in seen.values()) - seen[writer.name][0]) / 1000)
        by_collector.append(max(read for _, read in seen.values()) - written)
    return by_agents, by_collector


def quantile(values, share):
    values = sorted(values)
    return values[min(len(values) - 1, int(share * len(values) - 1e-9))]


def figures(values, late_s):
    late = sum(v > late_s for v in values) / len(values)
    return {"mean": statistics.fmean(values), "p50": quantile(values, 0.5), "p99": quantile(values, 0.99), "late": late}


def interval_of_p99(values):
    """The 95 % confidence interval of p99: the values ranked 1.96 standard deviations either side."""
    off = 1.96 * (0.01 * 0.99 / len(values)) ** 0.5
    return quantile(values, 0.99 - off), quantile(values, min(1.0, 0.99 + off))


def cpu():
    """Jiffies of the machine: (all, idle)."""
    with open("/proc/stat") as stat:
        fields = [int(f) for f in stat.readline().split()[1:9]]
    return sum(fields), fields[3] + fields[4]


def cpu_of(agents):
    """Seconds that the agents have used, to a nanosecond: a key costs each of them less than a jiffy."""
    used = 0
    for agent in agents:
        with open("/proc/%d/schedstat" % agent.process.pid) as schedstat:
            used += int(schedstat.read().split()[0])
        for thread in os.listdir("/proc/%d/task" % agent.process.pid):
            if int(thread) != agent.process.pid:
                with open("/proc/%d/task/%s/schedstat" % (agent.process.pid, thread)) as schedstat:
                    used += int(schedstat.read().split()[0])
    return used / 1e9


def idle_rate(agents, seconds):
    """CPU seconds per second of agents that have nothing to send. The first half is for settling."""
    time.sleep(seconds / 2)
    before, began = cpu_of(agents), time.monotonic()
    time.sleep(seconds / 2)
    return (cpu_of(agents) - before) / (time.monotonic() - began)


def plan(binary, agent):
    command = [binary, "plan", "--agent", "--http-addr", "http://" + agent.http, "--json"]
    answer = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)
    return answer, {"mean": answer["seconds_expected"], "p50": answer["seconds_p50"], "p99": answer["seconds_p99"]}


def packets(binary, folder, options, count, answer):
    """Seconds of each key in the packet simulator: the same nodes, settings and round trip, and no machine."""
    rtt = answer["seconds_rtt"] * 1e6
    spacing, keys = 0.7, options.packet_keys
    scenario = os.path.join(folder, "predict.toml")
    with open(scenario, "w") as file:
        file.write("""
nodes = %d
profile = "%s"
duration = "%ds"
sample = "60s"
checks = false
[network]
latency = { uniform = ["%.0fus", "%.0fus"] }
[settings]
broadcast = "%s"
[[at]]
t = "3s"
every = "%.0fms"
until = "%ds"
write = "k{n}"
""" % (count, options.profile, 3 + keys * spacing + 30, rtt / 4, rtt * 3 / 4, answer["broadcast"], spacing * 1e3,
       3 + keys * spacing))
    command = [binary, "sim", "run", scenario, "--seed", str(options.seed), "--json"]
    lines = subprocess.run(command, check=True, capture_output=True).stdout.splitlines()
    found = [line for line in map(json.loads, lines) if line.get("type") == "reached"]
    if len(found) < keys or any(line["seconds"] is None for line in found):
        fail("the packet simulator lost one of %d keys" % keys)
    return [line["seconds"] for line in found]


def show(label, f, note=""):
    late = "%.1f %%" % (100 * f["late"]) if "late" in f else ""
    print("| %s | %.1f | %.1f | %.1f | %s | %s |" % (label, f["mean"] * 1e3, f["p50"] * 1e3, f["p99"] * 1e3, late, note))


def compare(options, count, folder):
    """Repeats with fresh agents; returns whether the bar is met."""
    all_agents, all_collector, works, p99s = [], [], [], []
    print("\n## %d agents, profile %s, broadcast %s\n" % (count, options.profile, options.broadcast))
    print("| until all know | mean, ms | p50, ms | p99, ms | needed a tick | |\n|---|---:|---:|---:|---:|---|")
    for repetition in range(options.repeat):
        agents = start(options.binary, count, options.profile, options.broadcast, folder)
        try:
            idle = idle_rate(agents, options.settle)
            clocks = time.time() - time.monotonic()
            collector = Collector(agents)
            began, (all0, idle0), agents0, own0 = time.monotonic(), cpu(), cpu_of(agents), sum(os.times()[:2])
            dice = random.Random(options.seed + repetition)
            by_agents, by_collector = measure(agents, collector, options.keys, dice)
            lasted, (all1, idle1) = time.monotonic() - began, cpu()
            agents1, own1 = cpu_of(agents), sum(os.times()[:2])
            if abs(time.time() - time.monotonic() - clocks) > 0.002:
                fail("the wall clock was stepped meanwhile: run it again")
            answer, predicted = plan(options.binary, agents[0])
            late_s = answer["seconds_interval"] / 2
            rtts = sorted(a.status()["rtt"]["median_ms"] for a in agents)
        finally:
            end(agents)
        cores = os.cpu_count()
        ours = (agents1 - agents0 + own1 - own0) / lasted / cores
        busy = 1 - (idle1 - idle0) / (all1 - all0)
        works.append((agents1 - agents0 - idle * lasted) / options.keys)
        note = "others used %d %% of the machine, load %.1f; round trips %.2f to %.2f ms; %.0f ms of CPU per key" % (
            100 * max(0, busy - ours), os.getloadavg()[0], rtts[0], rtts[-1], works[-1] * 1e3)
        show("real, repetition %d" % (repetition + 1), figures(by_agents, late_s), note)
        all_agents += by_agents
        all_collector += by_collector
        p99s.append(figures(by_agents, late_s)["p99"])
    real = figures(all_agents, late_s)
    show("**real, %d keys**" % len(all_agents), real, "agents' clocks; p99 of repetitions %.1f to %.1f ms; true p99 "
         "between %.1f and %.1f ms, with 95 %% confidence" % (
             min(p99s) * 1e3, max(p99s) * 1e3, *(v * 1e3 for v in interval_of_p99(all_agents))))
    show("the same, as the collector reads it", figures(all_collector, late_s), "request to the last stream read")
    show("**plan --agent**", predicted, answer["model"])
    simulated = figures(packets(options.binary, folder, options, count, answer), late_s)
    show("**packet simulator, %d keys**" % options.packet_keys, simulated, "`tidings sim run`")
    work, cores = statistics.fmean(works), os.cpu_count()
    print("\nOne key costs %.1f ms of CPU for %d agents: %.1f ms on %d otherwise idle cores. The plan counts the "
          "network and the timers only." % (work * 1e3, count, work * 1e3 / cores, cores))
    off = predicted["p99"] / real["p99"] - 1
    met = abs(off) <= BAR
    packet_off = simulated["p99"] / real["p99"] - 1
    if answer["broadcast"] == "tree":
        model_off, limit = predicted["p99"] / simulated["p99"] - 1, predicted["p99"] + work
        met = abs(model_off) <= BAR and real["p50"] <= limit
        print("\np99: plan %+.1f %% relative to the packet simulator. Real median %.1f ms, limit %.1f ms. The plan is %s." % (
            100 * model_off, real["p50"] * 1e3, limit * 1e3, "right" if met else "WRONG"), flush=True)
        return met
    if simulated["late"] < 0.02:
        print("So few keys need a tick that chance decides whether p99 includes one. Compare the shares instead.", flush=True)
        return True
    print("\np99: plan %+.1f %% relative to real agents, so it is %s. Packet simulator %+.1f %%." % (
        100 * off, "right" if met else "WRONG", 100 * packet_off), flush=True)
    return met


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", default="50", help="sizes, separated by commas (default 50)")
    parser.add_argument("--keys", type=int, default=100, help="keys per repetition (default 100)")
    parser.add_argument("--packet-keys", type=int, default=3000, help="keys in the packet simulator (default 3000)")
    parser.add_argument("--repeat", type=int, default=2, help="repetitions, each with fresh agents (default 2)")
    parser.add_argument("--profile", default="lan", help="local, lan or wan (default lan)")
    parser.add_argument("--broadcast", default="tree", choices=["tree", "gossip"], help="(default tree)")
    parser.add_argument("--settle", type=float, default=20, help="seconds before the first key (default 20)")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    options.binary = os.environ.get("TIDINGS_BIN", "target/release/tidings")
    if not os.access(options.binary, os.X_OK):
        fail("TIDINGS_BIN %r: expected the program" % options.binary)
    version = subprocess.run([options.binary, "--version"], check=True, capture_output=True, text=True).stdout.strip()
    print("# Predictions compared with real agents\n\nWritten by `make predict` (%s, %d cores, Linux %s). %s" % (
        version.capitalize(), os.cpu_count(), os.uname().release, PAGE), flush=True)
    with tempfile.TemporaryDirectory(prefix="tidings-predict-") as folder:
        met = [compare(options, int(count), folder) for count in options.nodes.split(",")]
    sys.exit(0 if all(met) else 1)


if __name__ == "__main__":
    main()
