"""`--read-leases`: readers that stay at one node, and how long a lost holder delays writes.

Callers: `__main__.py`, `runs.py`.
"""

import time
from collections.abc import Callable

from clients import Client
from cluster import PORT, Cluster, Node
from failovers import wait_for_all
from failures import require
from link import Link
from scenarios import SECONDS_MAX, wait_until
from servers.probe import Probe

OPTIONS = ("--holdfast-read-leases", "yes")
_READERS_PER_NODE = 2
_READ_PAUSE_SECONDS = 0.002
_READS_PER_COUNT = 100
_WRITES_A_SECOND = 200
# The longest lease, and what a loaded machine may add.
_LEASE_MS = 360
_ALLOWANCE_MS = 140
# By then the writes that have queued behind the delayed one are done.
_SETTLED_SECONDS = 1.0
_FAULT_SECONDS = 3.0


class Reader(Client):
    """Only reads, and returns to its node whatever happens there: that is where a stale reply would show."""

    def __init__(self, number, cluster, *rest):
        super().__init__(number, cluster, *rest)
        self.home = cluster.node(self._node)
        self.has_seen_a_lease = False

    def run(self) -> None:
        """Reads until the end."""
        while not self._is_stopping.is_set():
            for _ in range(_READS_PER_COUNT):
                if not self._is_stopping.wait(_READ_PAUSE_SECONDS):
                    self.read(self.board.pick(self.random)[0])
            self.has_seen_a_lease |= _leased_reads(self.home) > 0

    def _try_another(self, pause: float = 0.0) -> None:
        super()._try_another(pause)
        self._node = self.home.number


def readers(first_number: int, cluster: Cluster, *rest) -> list[Reader]:
    """At each node, one with READONLY LINEARIZABLE and one without."""
    return [Reader(first_number + it, cluster, *rest) for it in range(_READERS_PER_NODE * len(cluster.nodes))]


def _leased_reads(node: Node) -> int:
    return int(node.raft().get("read_lease_reads", 0))


def a_lost_holder_delays_writes_once_and_for_one_lease(cluster: Cluster) -> None:
    """A follower with a lease is stopped, cut off or killed."""
    faults: dict[str, Callable[[Node], None]] = {
        "pause": Node.pause,
        "isolation": lambda node: cluster.network.drop(cluster.network.isolating(node.number)),
        "kill -9": Node.kill,
    }
    for name, fault in faults.items():
        wait_for_all(cluster)
        leader = cluster.leader(SECONDS_MAX)
        holder = next(node for node in cluster.nodes if node is not leader)
        with Probe(leader.host, PORT, _WRITES_A_SECOND) as probe:
            _read_under_lease(holder)
            began = time.monotonic()
            fault(holder)
            time.sleep(_FAULT_SECONDS)
        first = probe.between(began - _SETTLED_SECONDS, began + _SETTLED_SECONDS)
        later = probe.between(began + _SETTLED_SECONDS, began + _FAULT_SECONDS)
        print(f"  {name}: {first}; then {later}", flush=True)
        require(first.longest <= _LEASE_MS + _ALLOWANCE_MS, f"after {name} of a holder, a write took {first.longest:.0f} ms")
        require(later.longest <= _ALLOWANCE_MS, f"after {name} of a holder, writes are delayed again")
        cluster.network.heal()
        holder.go_on()
        cluster.start()


def _read_under_lease(node: Node) -> None:
    before = _leased_reads(node)
    with Link(node.host, PORT, SECONDS_MAX) as link:

        def is_leased() -> bool:
            link.call("GET", "probe")
            return _leased_reads(node) > before

        wait_until(is_leased, f"node {node.number} answers no read under a lease")


SCENARIOS = (a_lost_holder_delays_writes_once_and_for_one_lease,)
