"""Measures sites with real agents, beside Consul's datacenters. Start it with bench/sites/run."""

import sys

import flooded_gateway
import lost_gateways
import lost_sites
import many_sites
import remote_changes
import remote_lookups
import sections
from delay_line import ROUND_TRIP

from tests.harness import peers
from tests.harness.isolation import isolated

PARTS = {
    "changes": ("A change in another site", remote_changes.section),
    "failover": ("Until a query fails over", lost_sites.section),
    "gateways": ("A lost gateway", lost_gateways.section),
    "lookups": ("A repeated lookup", remote_lookups.section),
    "flood": ("A flood from another site", flooded_gateway.section),
    "scale": ("A hundred sites", many_sites.section),
}
HEAD = f"""\
# Sites with real agents

Each site is a network namespace on one machine.
The round trip between any two takes {ROUND_TRIP * 1000:.0f} ms, without loss or a limit of
bandwidth. Bytes include the IP headers, and all traffic between all sites in both directions.
A cell with a range shows the median (minimum–maximum).

Tidings encrypts all traffic between agents. Data directories are in memory, and all programs run
at nice -10.

Unless a part says otherwise, it has three sites with three gateways and one ordinary member each,
whose instances are on external nodes. Consul has three servers and one client in each datacenter,
with `raft_multiplier = 1` and encrypted gossip.
"""


if __name__ == "__main__":
    chosen = sections.parse(__doc__, PARTS)
    peers.install(["consul", "wrk"])
    sys.exit(isolated("bench-sites", lambda: sections.run(chosen, HEAD, PARTS)))
