"""Several Raft groups on loopback, and the commands that make shards of them."""

import binascii
import itertools

from .group import Group, Node
from .polling import WAIT_SECONDS_MAX, wait_for
from .resp3 import ReplyError

__all__ = ["SLOTS_COUNT", "WAIT_SECONDS_MAX", "Deployment", "Group", "Node", "slot_of_tag", "spread_tags", "wait_for"]

SLOTS_COUNT = 16384


def slot_of_tag(tag):
    """The hash slot of keys with this hash tag, or of this key if it has none."""
    return binascii.crc_hqx(tag.encode(), 0) % SLOTS_COUNT


def spread_tags(count):
    """Hash tags in ascending slots: one in each of `count` equal parts of the slots."""
    found = {}
    for number in itertools.count():
        found.setdefault(slot_of_tag(f"t{number}") * count // SLOTS_COUNT, f"t{number}")
        if len(found) == count:
            return [found[part] for part in range(count)]


class Deployment:
    """Empty groups that run from `with` to its end. The first one takes the SHARD commands.

    Data and logs are kept if an exception ends it.
    """

    def __init__(self, binary, groups_count, nodes_count=3, options=(), tls=()):
        firsts = range(0, groups_count * nodes_count, nodes_count)
        self.groups = [Group(binary, range(first, first + nodes_count), options, tls) for first in firsts]
        self.nodes = [node for group in self.groups for node in group.nodes]

    def __enter__(self):
        for group in self.groups:
            group.start()
        for group in self.groups:
            group.bootstrap()
        return self

    def __exit__(self, *exception):
        for group in self.groups:
            group.__exit__(*exception)

    def shard(self, *words):
        """Sends a SHARD command that is safe to repeat, until it succeeds."""
        return wait_for(lambda: self.groups[0].leader().call("SHARD", *words), f"SHARD {words[0]}")

    def set_mode(self, mode):
        """Makes the first group a shard in this mode, and waits until its nodes know the mode and each other."""
        self.shard("INIT")
        self.shard("MODE", mode)
        for node in self.groups[0].nodes:
            wait_for(lambda node=node: node.info().get("shard_mode") == mode, f"{mode} mode")
        self.await_no_failed_node(self.groups[:1])

    def add(self, groups, *flags):
        """Joins these groups and waits for the rebalance. Returns their shard ids."""
        ids = self.shard("ADD", *(group.nodes[0].address for group in groups), *flags)
        self.await_plans()
        return ids

    def join_all(self):
        """Makes all groups strict shards with equal shares of the slots, and waits until their nodes see each other."""
        self.set_mode("strict")
        self.add(self.groups[1:])
        self.await_no_failed_node(self.groups)

    def move_slot(self, tag, shard):
        """Moves the slot of this hash tag, and waits for the end of the move."""
        self.shard("MOVE", slot_of_tag(tag), slot_of_tag(tag), shard)
        self.await_plans()

    def await_plans(self):
        """Waits until no plan runs, and checks that all have succeeded. Returns SHARD STATUS."""

        def stable_status():
            status = self.shard("STATUS")
            return status if status["state"] == "stable" else None

        status = wait_for(stable_status, "the end of the plan")
        assert all(plan["state"] == "done" for plan in status["plans"]), status["plans"]
        return status

    def await_no_failed_node(self, groups):
        """Waits until each node of these groups lists exactly the nodes of these groups, none as failed."""
        nodes = [node for group in groups for node in group.nodes]

        def is_current(node):
            listing = node.call("CLUSTER", "NODES")
            return "fail" not in listing and len(listing.splitlines()) == len(nodes)

        wait_for(lambda: all(map(is_current, nodes)), "all nodes to see each other")

    def call_by_key(self, *words):
        """Sends a command with keys to the node that serves them. It is repeated until it succeeds."""

        def attempt():
            node = next(node for node in self.nodes if node.alive())
            for _ in self.groups:
                try:
                    return [node.call(*words)]
                except ReplyError as error:
                    if ": MOVED " not in str(error):
                        raise
                    port = int(str(error).rpartition(":")[2])
                node = next(node for node in self.nodes if node.port == port)
            return [node.call(*words)]

        return wait_for(attempt, words[0])[0]
