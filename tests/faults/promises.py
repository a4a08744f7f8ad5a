"""Scenarios that each take away all but one protection of what was acknowledged, so that its lack shows at once.

Callers: `__main__.py` runs them on the sound build, `mutants.py` on builds that lack the protection.
"""

import contextlib
import random
import time

from cluster import PORT
from failures import Stuck, require
from link import Link, LinkBroken, Refused
from scenarios import SECONDS_MAX, wait_until, write_anywhere

_SECTOR_BYTES = 512
# Behind the last write a leader logs a digest, within a second.
_QUIET_SECONDS = 1.5
_HANGING_US = 60_000_000


def what_was_acknowledged_outlives_the_power_of_all(cluster):
    """Enough of it to reach files of the log that were made meanwhile, and no snapshot that could stand in for them."""
    for node in cluster.nodes:
        wait_until(node.raft, f"node {node.number} does not answer")
        node.call("CONFIG", "SET", "holdfast-snapshot-log-bytes", 0)
        node.shim.reset_running()
    values = {f"kept:{number}": random.randbytes(100_000) for number in range(80)}
    for key, value in values.items():
        write_anywhere(cluster.nodes, "SET", key, value)
    _lose_all_that_is_not_synced(cluster)
    _start(cluster, cluster.nodes)
    lost = [key for key, value in values.items() if _read(cluster.nodes, key) != value]
    require(not lost, f"{len(lost)} of {len(values)} acknowledged writes are lost")


def a_write_whose_syncs_fail_is_not_acknowledged(cluster):
    """They fail on all nodes."""
    leader = cluster.leader(SECONDS_MAX)
    for node in cluster.nodes:
        node.control.order(sync_fails=1)
    is_acknowledged = _answer(leader, "SET", "scenario", "unsynced") == b"OK"
    _lose_all_that_is_not_synced(cluster)
    for node in cluster.nodes:
        node.control.order(sync_fails=0)
    _start(cluster, cluster.nodes)
    found = _read(cluster.nodes, "scenario")
    require(not is_acknowledged, f"a write was acknowledged while all syncs failed; after a power loss its key holds {found!r}")


def a_write_that_only_the_leader_has_is_not_acknowledged(cluster):
    """The others are gone a moment before it, and go on without the leader."""
    old = cluster.leader(SECONDS_MAX)
    others = [node for node in cluster.nodes if node is not old]
    for node in others:
        write_anywhere([node], "SET", "scenario", "shared")
    for node in others:
        node.kill()
    is_acknowledged = _answer(old, "SET", "scenario", "alone") == b"OK"
    old.kill()
    _start(cluster, others)
    found = _read(others, "scenario")
    require(not is_acknowledged, f"node {old.number} alone acknowledged a write; the others go on with {found!r}")


def a_leader_that_wakes_answers_no_read_from_before_its_sleep(cluster):
    """The reads wait in its sockets, so they come before any timer or peer can tell it that its time is over."""
    old = cluster.leader(SECONDS_MAX)
    write_anywhere(cluster.nodes, "SET", "scenario", "old")
    readers = [Link(old.host, PORT, SECONDS_MAX) for _ in range(8)]
    for reader in readers:
        reader.call("PING")
    old.pause()
    cluster.network.drop(cluster.network.isolating(old.number))
    write_anywhere([node for node in cluster.nodes if node is not old], "SET", "scenario", "new")
    for reader in readers:
        reader.send(("GET", "scenario"))
    old.go_on()
    for reader in readers:
        with reader, contextlib.suppress(Refused, LinkBroken):
            found = reader.reply()
            require(found == b"new", f"node {old.number} answered {found!r} after another had acknowledged b'new'")


def a_vote_outlives_the_power(cluster):
    """A voter that comes back alone, where nobody can remind it, knows the term: else it could vote in it again."""
    cluster.leader(SECONDS_MAX).kill()
    write_anywhere(cluster.nodes, "SET", "scenario", "elected")
    leader = cluster.leader(SECONDS_MAX)
    voter = next(node for node in cluster.nodes if node.is_alive() and node is not leader)
    term = int(leader.raft()["raft_term"])
    _lose_all_that_is_not_synced(cluster)
    voter.start()
    wait_until(lambda: voter.has_died() or voter.raft().get("raft_voters"), f"node {voter.number} does not start")
    _require_alive([voter])
    known = int(voter.raft()["raft_term"])
    require(known >= term, f"node {voter.number} voted in term {term}, and is back in term {known}")


def a_torn_write_is_whole_or_gone(cluster):
    """All of it has reached the disks but one sector within the value, which only a checksum can tell."""
    leader, value = cluster.leader(SECONDS_MAX), random.randbytes(16 * _SECTOR_BYTES)
    _wait_for_quiet_logs(cluster)
    for node in cluster.nodes:
        node.control.order(sync_pause_us=_HANGING_US)
    require(_answer(leader, "SET", "scenario", value) is None, "a write was acknowledged while all syncs hung")
    for node in cluster.nodes:
        node.kill()
        node.control.order(sync_pause_us=0)
    torn = [_tear(path, value) for node in cluster.nodes for path in (node.directory / "wal").glob("*.seg")]
    assert any(torn), "the write has reached no log"
    _start(cluster, cluster.nodes)
    require(_read(cluster.nodes, "scenario") in (None, value), "a value is read that nobody wrote: it has a sector of zeros")


def _wait_for_quiet_logs(cluster):
    """A log that hangs in the sync of something else would not get to the next write."""

    def is_quiet():
        before = [node.raft().get("wal_syncs") for node in cluster.nodes]
        time.sleep(_QUIET_SECONDS)
        return before == [node.raft().get("wal_syncs") for node in cluster.nodes]

    wait_until(is_quiet, "the logs do not come to rest")


def _tear(path, value):
    """Zeroes one sector of the value, if this file holds it."""
    at = path.read_bytes().find(value)
    if at >= 0:
        with open(path, "r+b") as file:
            file.seek((at // _SECTOR_BYTES + 2) * _SECTOR_BYTES)
            file.write(bytes(_SECTOR_BYTES))
    return at >= 0


def _lose_all_that_is_not_synced(cluster):
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.shim.kinds = ("lose",)
        node.lose_power(random)


def _start(cluster, nodes):
    for node in nodes:
        node.start()
    wait_until(lambda: any(node.has_died() for node in nodes) or cluster.leader(), "the cluster did not come back")
    _require_alive(nodes)


def _require_alive(nodes):
    for node in nodes:
        require(not node.has_died(), node.last_words())


def _answer(node, *words):
    """The reply; None for an error, or none in time."""
    with contextlib.suppress(Refused, LinkBroken):
        return node.call(*words)
    return None


def _read(nodes, key):
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        with contextlib.suppress(Refused, LinkBroken):
            return random.choice(nodes).call("GET", key)
        time.sleep(0.02)
    raise Stuck(f"{key} cannot be read")


SCENARIOS = (
    what_was_acknowledged_outlives_the_power_of_all,
    a_write_whose_syncs_fail_is_not_acknowledged,
    a_write_that_only_the_leader_has_is_not_acknowledged,
    a_leader_that_wakes_answers_no_read_from_before_its_sleep,
    a_vote_outlives_the_power,
    a_torn_write_is_whole_or_gone,
)
