"""How long clients cannot write after the leader was killed, stopped or cut off, with the default time-outs.

Caller: `__main__.py --failovers N`. A writer asks the nodes in turn, each with a short patience, as a client does that knows all
of them. The time runs from the fault to the first write that another node acknowledged.
"""

import statistics
import time

from cluster import PORT
from link import Link, LinkBroken, Refused
from servers.long_log import lengthen_log

MEDIAN_SECONDS_MAX = 1.5
_SECONDS_MAX = 15.0
_PATIENCE = 0.2


def measure(cluster, rounds):
    """Runs the rounds of each fault and prints them; returns whether the medians are as promised."""
    lengthen_log(cluster.leader(_SECONDS_MAX).host, PORT)
    passed = True
    for name, fault in FAULTS.items():
        took = sorted(round_of(cluster, fault) for _ in range(rounds))
        median = statistics.median(took)
        print(f"{rounds} x {name}: writing again after {median:.2f} s (median), {took[-1]:.2f} s (worst)", flush=True)
        passed = passed and median <= MEDIAN_SECONDS_MAX
    return passed


def round_of(cluster, fault):
    """One fault of the leader and its end; returns the seconds without a write."""
    old = cluster.leader(_SECONDS_MAX)
    assert old is not None, "nobody leads"
    wait_for_all(cluster)
    others = [node for node in cluster.nodes if node is not old]
    fault(cluster, old)
    began = time.monotonic()
    while not any(writes(node) for node in others):
        assert time.monotonic() < began + _SECONDS_MAX, "nobody takes a write"
    took = time.monotonic() - began
    cluster.network.heal()
    old.go_on()
    cluster.start()
    return took


def wait_for_all(cluster):
    """A node that has just started votes for nobody: the figure is that of three nodes that have been there for a while."""
    deadline = time.monotonic() + _SECONDS_MAX
    while not all(writes(node) for node in cluster.nodes):
        assert time.monotonic() < deadline, "not all nodes pass writes on"
        time.sleep(0.02)
    time.sleep(1.0)


def writes(node):
    """Whether this node, or the leader through it, acknowledges a write."""
    try:
        with Link(node.host, PORT, _PATIENCE) as link:
            return link.call("SET", "failover", "1") == b"OK"
    except (Refused, LinkBroken):
        return False


def _isolate(cluster, leader):
    cluster.network.drop(cluster.network.isolating(leader.number))


FAULTS = {
    "kill -9": lambda _, leader: leader.kill(),
    "pause": lambda _, leader: leader.pause(),
    "isolation": _isolate,
}
