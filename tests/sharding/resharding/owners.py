"""Looks for a slot with two owners: by writing at every node, and in the slot maps."""

import time

from servers.imports import importing_from
from servers.shards import SLOTS_COUNT

from .groups import GROUP_SIZE
from .routing import TAGS

with importing_from("faults"):
    from cluster import PORT
    from failures import require
    from link import Link, LinkBroken, Refused
    from worker import Worker

_PAUSE_SECONDS = 0.01
_CALL_SECONDS_MAX = 0.3


class OwnerProbe(Worker):
    """Offers an increment for each hash tag to one node after another, and ignores redirects.

    Two shards that served one slot would each count on from the same value, so a reply would fail to rise.
    """

    def __init__(self, cluster):
        super().__init__("owner probe")
        self._cluster = cluster
        self._last = {}
        self.owner_changes_count = 0

    def step(self):
        for node in self._cluster.joined:
            time.sleep(_PAUSE_SECONDS)
            self._offer(node)

    def _offer(self, node):
        try:
            with Link(node.host, PORT, _CALL_SECONDS_MAX) as link:
                link.send(*(("INCR", f"{{{tag}}}:probe") for tag in TAGS))
                for tag in TAGS:
                    self._read(link, tag, node)
        except LinkBroken:
            pass

    def _read(self, link, tag, node):
        try:
            count = link.reply()
        except Refused:
            return
        last_count, last_node = self._last.get(tag, (0, node))
        require(count > last_count, f"{tag}: {count} at node {node.number} after {last_count} at {last_node.number}")
        self.owner_changes_count += (node.number - 1) // GROUP_SIZE != (last_node.number - 1) // GROUP_SIZE
        self._last[tag] = (count, node)


def check_claims(statuses):
    """Given SHARD STATUS of every shard at rest: each slot is claimed by exactly one."""
    claims = [
        (it["first"], it["last"], status["shard"])
        for status in statuses
        for it in status["slots"]
        if it["shard"] == status["shard"]
    ]
    slots = sorted(slot for first, last, _ in claims for slot in range(first, last + 1))
    require(slots == list(range(SLOTS_COUNT)), f"the claims overlap or leave a gap: {sorted(claims)}")
