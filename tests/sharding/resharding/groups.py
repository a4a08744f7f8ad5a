"""Three Raft groups of three nodes, on the networks and disks of `tests/faults`, and the faults between shards."""

import contextlib
import time

from servers.imports import importing_from
from servers.polling import TimedOut, wait_for
from servers.resp3 import Client, parse_info

with importing_from("faults"):
    from cluster import PORT, Cluster
    from link import Link, LinkBroken, Refused
    from nemesis import Fault, Isolation, Kill, OneWay, Pause, PowerLoss, PowerLossOfAll
    from worker import SECONDS_MAX

GROUP_SIZE = 3
_OPTIONS = (
    # Three times the defaults, because nine nodes share the cores.
    *("--holdfast-election-timeout-ms", "1800", "--holdfast-heartbeat-interval-ms", "300"),
    # A short log, so that nodes restart from snapshots that were taken during moves.
    *("--wal-segment-bytes", "1mb", "--holdfast-snapshot-log-bytes", "256kb"),
    *("--enable-debug-command", "yes"),
)
_CALL_SECONDS_MAX = 10


class Groups(Cluster):
    """Nine nodes. To the faults they are one cluster, whose leader is that of a shard in a move."""

    def __init__(self, binary, random):
        super().__init__(binary, count=3 * GROUP_SIZE, sizes=_OPTIONS)
        self.groups = [self.nodes[first : first + GROUP_SIZE] for first in range(0, len(self.nodes), GROUP_SIZE)]
        # A group that has not joined would serve any key.
        self.joined = list(self.groups[0])
        self.leaders_found_moving_count = 0
        self._random = random

    def group_of(self, number):
        return [node.number for node in self.groups[(number - 1) // GROUP_SIZE]]

    def leaders(self):
        """The nodes that lead and serve at this moment."""
        return [node for node in self.nodes if node.is_alive() and not node.is_paused and _leads(node)]

    def leader(self, seconds=0.0):
        deadline = time.monotonic() + seconds
        leaders = self.leaders()
        while True:
            moving = [node for node in leaders if _cluster_info(node).get("shard_move_stage", "none") != "none"]
            if moving or time.monotonic() > deadline:
                self.leaders_found_moving_count += bool(moving)
                return self._random.choice(moving or leaders or [None])

    def await_moves(self, count, seconds_max):
        """Waits for some moves to finish, so that faults do not starve them on a slow machine."""
        leaders = self.leaders()

        def done_count():
            return sum(int(_cluster_info(node).get("shard_moves_done", 0)) for node in leaders)

        wanted = done_count() + count
        with contextlib.suppress(TimedOut):
            wait_for(lambda: done_count() >= wanted, "the moves", seconds_max, pause_seconds=0.1)

    def seconds_until_writing(self, seconds_max):
        """How long it takes until every group has had a leader that serves; None if one has none.

        `tests/faults` checks how long that takes. Nine nodes on a busy machine get more time.
        """
        began, served = time.monotonic(), set()

        def have_all_served():
            served.update((node.number - 1) // GROUP_SIZE for node in self.leaders())
            return len(served) == len(self.groups)

        with contextlib.suppress(TimedOut):
            wait_for(have_all_served, "the leaders", max(seconds_max, SECONDS_MAX), pause_seconds=0.1)
            return time.monotonic() - began
        return None


def _leads(node):
    """Like `says_it_leads`, but without a key, which another shard may own."""
    try:
        with Link(node.host, PORT, 0.5) as link:
            return link.call("ROLE")[0] == b"master" and link.call("DBSIZE") >= 0
    except (LinkBroken, Refused):
        return False


def _cluster_info(node):
    """The fields of INFO cluster; none if the node does not answer."""
    try:
        return parse_info(node.call("INFO", "cluster").decode())
    except (LinkBroken, Refused):
        return {}


def ask(node, *words):
    """One command, with maps in its reply as dictionaries."""
    with Client(PORT, node.host, _CALL_SECONDS_MAX) as client:
        return client(*words)


class KillLeaders(Fault):
    """SIGKILL of all leaders at once, so of both sides of a move."""

    name = "kill -9 of all leaders"
    seconds = (0.1, 1.0)

    def begin(self):
        victims = self.cluster.leaders()
        self.detail, self.was_effective = f"nodes {[node.number for node in victims]}", bool(victims)
        for node in victims:
            node.kill()


class ShardPartition(Isolation):
    """A whole shard keeps its quorum and its clients, but does not reach the others, in one or both directions."""

    name = "partition of a shard"

    def links(self):
        inside = self.cluster.group_of(self.leader.number)
        outward = [(here, there) for here in inside for there in self.cluster.network.nodes if there not in inside]
        inward = [(there, here) for here, there in outward]
        self.detail = f"nodes {inside}"
        return self.random.choice((outward + inward, outward + inward, outward, inward))


class PowerLossOfShard(PowerLoss):
    """All nodes of one shard lose their power at once."""

    name = "power loss of a shard"

    def victims(self):
        numbers = self.cluster.group_of(self.leader.number)
        self.detail = f"nodes {numbers}"
        return [self.cluster.node(number) for number in numbers]


# A run must have had an effective fault of each of these classes.
FAULT_CLASSES = {
    "kill": (Kill, KillLeaders),
    "partition": (Isolation, OneWay, ShardPartition),
    "power loss": (PowerLoss, PowerLossOfShard, PowerLossOfAll),
}
FAULTS = (*(fault for faults in FAULT_CLASSES.values() for fault in faults), Pause)
