"""Takes one cluster through all troubles, or through those that are named, and prints the times.

`named` and `alert` count from the beginning of the trouble, and `ended` from the operator's last
step. The minutes of the alert rules are seconds here. No client is active during a trouble.
"""

import sys

from tests.harness import peers, require

from . import hosts, storage, usage
from .cluster import Cluster
from .operating import ENDED_WITHIN, NAMED_WITHIN, Operator

TROUBLES = {it.__name__: it for it in [*hosts.TROUBLES, *storage.TROUBLES, *usage.TROUBLES]}


def main() -> None:
    chosen = sys.argv[1:] or list(TROUBLES)
    for name in chosen:
        require(name in TROUBLES, f"no trouble {name!r}: expected {', '.join(TROUBLES)}")
    peers.offer("nft")
    cluster = Cluster()
    calm = Operator(cluster).waits_for_the_end()
    print(f"the new cluster has nothing open after {calm:.1f} s")
    late = ["the new cluster"] * (calm > ENDED_WITHIN)
    print(f"{'trouble':30} {'problem':27} {'named':>7} {'alert':>7} {'ended':>7}")
    for number, name in enumerate(chosen, 1):
        print(f"{number:2}/{len(chosen):<2} {name:24}", end=" ", flush=True)
        operator = Operator(cluster)
        TROUBLES[name](cluster, operator)
        ended = operator.waits_for_the_end()
        times = (f"{it:5.1f} s" for it in [operator.named, operator.alerted, ended])
        print(f"{operator.problem:27}", *times)
        if operator.named > NAMED_WITHIN or ended > ENDED_WITHIN:
            late.append(name)
    require(not late, f"not named in {NAMED_WITHIN} s, or not ended in {ENDED_WITHIN} s: {late}")


if __name__ == "__main__":
    main()
