"""One node is slow, and the cluster is not: two scenarios and a measurement. Caller: `__main__.py`."""

import contextlib
import itertools
import random
import time

from cluster import PORT
from failovers import wait_for_all
from failures import require
from link import LinkBroken, Refused
from scenarios import SECONDS_MAX, wait_until, write_anywhere
from servers.probe import Probe

_LEADER_SYNC_US = 3_000_000
_FOLLOWER_SYNC_US = 200_000
_WRITES_A_SECOND = 500
# What may be added to twice the usual: a follower that was not in front is sent its entries a few milliseconds late.
_ALLOWANCE_MS = 5
# Of 1 MiB each: three for a follower that lags, and the log of two snapshots.
_SEGMENTS_MAX = 6
_OVERSHOOT_SEGMENTS_MAX = 80


def a_leader_whose_syncs_take_seconds_lets_another_lead(cluster):
    """Writes go on meanwhile, and the others have each one that was acknowledged."""
    wait_for_all(cluster)
    old = cluster.leader(SECONDS_MAX)
    others = [node for node in cluster.nodes if node is not old]
    acknowledged, numbers = [], itertools.count()

    def another_leads():
        for node, number in zip(cluster.nodes, numbers, strict=False):
            with contextlib.suppress(Refused, LinkBroken):
                node.call("RPUSH", "numbers", number)
                acknowledged.append(number)
        return cluster.leader() in others

    old.control.order(sync_pause_us=_LEADER_SYNC_US)
    began = time.monotonic()
    wait_until(another_leads, f"node {old.number} still leads, with syncs of {_LEADER_SYNC_US / 1e6:.0f} s")
    print(f"  another leads after {time.monotonic() - began:.1f} s; {len(acknowledged)} of {next(numbers)} writes were acknowledged")
    require(old.is_alive(), old.last_words())
    old.kill()
    write_anywhere(others, "SET", "scenario", "elsewhere")
    found = [int(number) for number in cluster.leader(SECONDS_MAX).call("LRANGE", "numbers", 0, -1)]
    require([number for number in found if number in acknowledged] == acknowledged, f"{acknowledged} were acknowledged, {found} are there")


def a_slow_follower_does_not_make_the_log_grow_without_bound(cluster):
    """It stays connected and makes progress, but less than the log. Once it is fast again, it counts again."""
    wait_for_all(cluster)
    leader = cluster.leader(SECONDS_MAX)
    slow, other = (node for node in cluster.nodes if node is not leader)
    cluster.network.slow_towards(slow.number, "8mbit")
    # The log overshoots until what was sent has drained, by as much as the machine is fast: so it need only come back.
    for _ in range(2):
        for _ in range(2 * _SEGMENTS_MAX):
            _segments_after_one_more(leader)
        comes_back = any(_segments_after_one_more(leader) <= _SEGMENTS_MAX for _ in range(_OVERSHOOT_SEGMENTS_MAX))
        assert comes_back, f"{leader.raft()['wal_segments']} segments of the log wait for node {slow.number}"
    cluster.network.heal()
    other.kill()
    write_anywhere(cluster.nodes, "SET", "scenario", "healed")


def _segments_after_one_more(leader):
    """Writes about one, and waits for a snapshot, so that it is never their lack that keeps the log."""
    before = int(leader.raft()["raft_last_log_index"])
    for number in range(20):
        write_anywhere([leader], "SET", f"filler:{number % 2}", random.randbytes(50_000))
    wait_until(lambda: int(leader.raft().get("raft_snapshot_index", -1)) > before, "no snapshot is taken")
    return int(leader.raft()["wal_segments"])


def measure(cluster, seconds):
    """Each follower in turn syncs slowly; returns whether the leader's clients wait about as long as before."""
    wait_for_all(cluster)
    leader = cluster.leader(SECONDS_MAX)
    return all([_is_invisible(leader, node, seconds) for node in cluster.nodes if node is not leader])


def _is_invisible(leader, follower, seconds):
    term = leader.raft()["raft_term"]
    with Probe(leader.host, PORT, _WRITES_A_SECOND) as probe:
        time.sleep(1)
        began = time.monotonic()
        time.sleep(seconds)
        slowed = time.monotonic()
        follower.control.order(sync_pause_us=_FOLLOWER_SYNC_US)
        time.sleep(seconds)
    follower.control.order(sync_pause_us=0)
    usual, during = probe.between(began, slowed), probe.between(slowed, time.monotonic())
    syncs = follower.control.count("syncs_slowed")
    is_met = syncs > 0 and leader.raft()["raft_term"] == term
    is_met &= during.p50 <= 2 * usual.p50 and during.p99 <= 2 * usual.p99 + _ALLOWANCE_MS
    # Not one write has waited for the slow disk.
    is_met &= during.longest < _FOLLOWER_SYNC_US / 1000
    print(f"node {follower.number}, {syncs} syncs of {_FOLLOWER_SYNC_US // 1000} ms: {'invisible' if is_met else 'VISIBLE'}")
    print(f"  before: {usual}\n  during: {during}", flush=True)
    return is_met


SCENARIOS = (
    a_leader_whose_syncs_take_seconds_lets_another_lead,
    a_slow_follower_does_not_make_the_log_grow_without_bound,
)
