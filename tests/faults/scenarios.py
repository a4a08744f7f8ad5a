"""Faults in a given order, for what random ones meet too seldom. Each was once wrong, or must never be.

Caller: `__main__.py`. A scenario gets a cluster that has formed, and raises `AssertionError` where the cluster is wrong.
"""

import random
import re
import time

from cluster import PORT, Cluster, Node
from failures import require
from link import Link, LinkBroken, Refused

SECONDS_MAX = 15.0
# Small enough for the nodes to trust such a clock.
_SKEW_NS = 300 * 1_000_000_000
_YEAR_NS = 365 * 86_400 * 1_000_000_000


def a_cut_off_leader_answers_no_read_once_another_may_lead(cluster):
    """Clients still reach the old leader. What it answers must be true until it stops answering."""
    old = cluster.leader(SECONDS_MAX)
    write_anywhere(cluster.nodes, "SET", "scenario", "old")
    reader = Link(old.host, PORT, 1.0)
    cluster.network.drop(cluster.network.isolating(old.number))
    others = [node for node in cluster.nodes if node is not old]
    write_anywhere(others, "SET", "scenario", "new")
    try:
        answer = reader.call("GET", "scenario")
    except (Refused, LinkBroken):
        answer = None
    assert answer is None, f"node {old.number} was cut off and answered {answer!r} after another node had taken a write"
    cluster.network.heal()
    write_anywhere(cluster.nodes, "SET", "scenario", "healed")


def a_cut_off_leader_with_undecided_work_is_sent_a_snapshot(cluster):
    """It once ended over that: the new leader's log no longer reaches back to where it was cut off."""
    old = cluster.leader(SECONDS_MAX)
    lost = Link(old.host, PORT, 1.0)
    cluster.network.drop(cluster.network.isolating(old.number))
    lost.send(("SET", "undecided", "1"))
    others = [node for node in cluster.nodes if node is not old]
    value = "x" * 20_000
    before = old.count_lines("receiving a snapshot")
    for number in range(400):
        write_anywhere(others, "SET", f"filler:{number % 20}", value)
    cluster.network.heal()
    deadline = time.monotonic() + SECONDS_MAX
    while old.count_lines("receiving a snapshot") == before:
        assert old.is_alive(), f"node {old.number} ended:\n{old.log_tail()}"
        assert time.monotonic() < deadline, f"node {old.number} was sent no snapshot"
        time.sleep(0.05)
    # Without the leader, the last two need each other: that node counts again, with all that the snapshot held.
    new = cluster.leader(SECONDS_MAX)
    assert new is not None, "nobody leads after healing"
    new.kill()
    write_anywhere(cluster.nodes, "SET", "scenario", "healed")
    assert old.is_alive(), f"node {old.number} ended:\n{old.log_tail()}"
    cluster.start()


def a_leader_without_room_lets_another_lead(cluster):
    """And takes part again once there is some."""
    old = cluster.leader(SECONDS_MAX)
    others = [node for node in cluster.nodes if node is not old]
    old.control.order(is_full=1)
    value, number = "x" * 100_000, 0
    deadline = time.monotonic() + SECONDS_MAX
    while cluster.leader() not in others:
        write_anywhere(cluster.nodes, "SET", f"filler:{number % 20}", value)
        number += 1
        assert time.monotonic() < deadline, f"after {number} writes node {old.number} still leads on a full disk"
    write_anywhere(others, "SET", "scenario", "elsewhere")
    assert old.is_alive(), f"node {old.number} ended:\n{old.log_tail()}"
    old.control.order(is_full=0)
    others[0].kill()
    write_anywhere(cluster.nodes, "SET", "scenario", "healed")
    cluster.start()


def followers_without_room_have_writes_refused_and_reads_served(cluster):
    """Nobody is left waiting."""
    leader = cluster.leader(SECONDS_MAX)
    _fill_up(leader, [node for node in cluster.nodes if node is not leader])
    _only_reads_until_there_is_room(cluster.nodes)


def a_cluster_without_room_serves_reads_though_its_leader_dies(cluster):
    """Disks of one size fill at one time."""
    leader = cluster.leader(SECONDS_MAX)
    _fill_up(leader, cluster.nodes)
    leader.kill()
    _only_reads_until_there_is_room([node for node in cluster.nodes if node is not leader])
    leader.control.order(is_full=0)
    cluster.start()


def _fill_up(leader, full):
    """Writes until that is refused for lack of room."""
    time.sleep(2)  # a node that has just started is still making its reserve
    for node in full:
        node.control.order(is_full=1)
    with Link(leader.host, PORT, SECONDS_MAX) as link:
        try:
            for _ in range(1000):
                link.call("SET", "filler:0", "x" * 50_000)
                time.sleep(0.01)
        except Refused as error:
            assert str(error).startswith("MISCONF"), error
        else:
            raise AssertionError("writes go on without room")


def _only_reads_until_there_is_room(nodes):
    time.sleep(4)  # longer than a leader goes on that commits nothing
    for node in nodes:
        write_anywhere([node], "STRLEN", "filler:0")
    for node in nodes:
        node.control.order(is_full=0)
    write_anywhere(nodes, "SET", "scenario", "healed")


def nobody_waits_for_a_follower_without_room(cluster):
    """Neither its own clients, nor those of the leader once that needs it."""
    leader = cluster.leader(SECONDS_MAX)
    full, other = (node for node in cluster.nodes if node is not leader)
    full.control.order(is_full=1)
    for _ in range(200):
        write_anywhere([leader], "SET", "filler:0", "x" * 100_000)
    with Link(full.host, PORT, SECONDS_MAX) as link:
        link.call("READONLY", "LINEARIZABLE")
        link.call("SET", "scenario", "newest")
        link.call("INFO")
        assert link.call("STRLEN", "scenario") == len("newest")
    other.kill()
    with Link(leader.host, PORT, SECONDS_MAX) as link:
        try:
            raise AssertionError(f"a write without a majority was answered: {link.call('SET', 'scenario', 'alone')}")
        except (Refused, LinkBroken) as error:
            assert str(error).startswith(("UNKNOWN", "MISCONF")), error
    full.control.order(is_full=0)
    write_anywhere(cluster.nodes, "SET", "scenario", "healed")
    cluster.start()


def a_follower_whose_disk_hangs_passes_commands_on(cluster):
    """It answers its leader late, but hears it: for longer than a connection holds heartbeats without an answer."""
    leader = cluster.leader(SECONDS_MAX)
    slow = next(node for node in cluster.nodes if node is not leader)
    write_anywhere([slow], "SET", "scenario", "before")
    slow.control.order(sync_pause_us=15_000_000)
    with Link(slow.host, PORT, SECONDS_MAX) as link:
        for _ in range(40):
            link.call("SET", "scenario", "meanwhile")
            time.sleep(0.3)
    slow.control.order(sync_pause_us=0)


def a_leader_whose_clock_is_a_year_ahead_expires_nothing(cluster):
    """It started with that clock, and no other node's agrees."""
    old = cluster.leader(SECONDS_MAX)
    write_anywhere(cluster.nodes, "SET", "session", "wanted", "EX", "3600")
    wrong = next(node for node in cluster.nodes if node is not old)
    # So that it answers INFO while it loads its snapshot.
    for part in range(30):
        write_anywhere(cluster.nodes, "EVAL", "for i = 1, 1e4 do redis.call('SET', ARGV[1] .. i, i) end", 0, f"{part}:")
    before = int(old.raft()["raft_last_log_index"])

    def has_snapshot_and_history() -> bool:
        write_anywhere(cluster.nodes, "SET", "filler", random.randbytes(50_000))
        return int(wrong.raft().get("raft_snapshot_index", -1)) > before and any(wrong.directory.glob("history/*/*.zst"))

    wait_until(has_snapshot_and_history, "no snapshot is taken, or no segment is archived")
    wrong.kill()
    archived = list(wrong.directory.glob("history/*/*.zst"))
    wrong.control.order(clock_offset_ns=_YEAR_NS)
    wrong.start()
    wait_until(wrong.raft, f"node {wrong.number} does not start")
    _transfer_to(cluster, wrong)
    left = Link(wrong.host, PORT, 1.0).call("TTL", "session")
    assert 0 < left <= 3600, f"{left} seconds are left to a session of an hour"
    wait_until(lambda: wrong.count_lines("ALARM: the system clock is"), "the wrong clock raises no alarm")
    time.sleep(1)  # two rounds of the history's thread
    require(all(path.exists() for path in archived), "the history is pruned by the wrong clock")
    wrong.control.order(clock_offset_ns=0)
    wrong.kill()
    wrong.start()


def a_clock_that_is_corrected_on_a_follower_expires_nothing_early(cluster: Cluster) -> None:
    """All clocks step ahead. An operator moves the leadership away, corrects them, and moves it back."""
    node = cluster.leader(SECONDS_MAX)
    began = time.monotonic()
    for each in cluster.nodes:
        each.control.order(clock_offset_ns=_SKEW_NS)
    wait_until(lambda: node.count_lines("the system clock stepped"), "the step is not noticed")
    _transfer_to(cluster, next(other for other in cluster.nodes if other is not node))
    for each in cluster.nodes:
        each.control.order(clock_offset_ns=0)
    # The log's time slews back for as long as it slewed ahead. The follower gains 0.2 s in the 4 s after that.
    time.sleep(time.monotonic() - began + 4)
    _transfer_to(cluster, node)
    write_anywhere([node], "SET", "session", "alive", "EX", 3600)
    ahead_seconds = -int(re.search(rb"clock_distance_ms:(-?\d+)", node.call("INFO", "server"))[1]) / 1000
    require(ahead_seconds < 0.1, f"keys expire {ahead_seconds:.2f} s early")


def _transfer_to(cluster: Cluster, node: Node) -> None:
    deadline = time.monotonic() + SECONDS_MAX
    while cluster.leader() is not node:
        assert time.monotonic() < deadline, f"node {node.number} does not lead"
        ask_leader(cluster, "RAFT", "TRANSFER", str(node.number))
        time.sleep(0.2)


def an_expired_session_stays_expired_under_a_leader_whose_clock_is_behind(cluster: Cluster) -> None:
    """The followers report the expiry, and the leader dies at once. By their clocks, the TTL has not ended."""

    def read(node: Node) -> list[bytes | None]:
        with Link(node.host, PORT, SECONDS_MAX) as link:
            link.call("READONLY", "LINEARIZABLE")
            return [link.call("GET", "lasting"), link.call("GET", "session"), link.call("HGET", "tokens", "web")]

    leader = cluster.leader(SECONDS_MAX)
    followers = [node for node in cluster.nodes if node is not leader]
    for node in followers:
        node.kill()
        node.control.order(clock_offset_ns=-_SKEW_NS)
        node.start()
        write_anywhere([node], "SET", "lasting", "alive", "EX", 3600)
    write_anywhere([leader], "SET", "session", "alive", "PX", 300)
    write_anywhere([leader], "HSETEX", "tokens", "PX", 300, "FIELDS", 1, "web", "alive")
    expired = [b"alive", None, None]
    wait_until(lambda: read(followers[0]) == expired, "the sessions do not expire")
    leader.kill()
    for node in followers:
        write_anywhere([node], "DEL", "absent")
        found = read(node)
        require(found == expired, f"node {node.number} answers {found} after the failover")


def a_watched_key_that_is_read_at_a_follower_loses_no_update(cluster):
    """Another's write is executed before WATCH and committed after the read: the read shows it, or EXEC fails."""
    leader = cluster.leader(SECONDS_MAX)
    follower = next(node for node in cluster.nodes if node is not leader)
    write_anywhere(cluster.nodes, "SET", "balance", 0)
    with Link(leader.host, PORT, SECONDS_MAX) as other, Link(follower.host, PORT, SECONDS_MAX) as watching:
        watching.call("READONLY", "LINEARIZABLE")
        watching.call("GET", "balance")
        for node in cluster.nodes:
            node.control.order(sync_pause_us=100_000)
        other.send(("INCR", "balance"))
        time.sleep(0.02)
        watching.call("WATCH", "balance")
        seen = int(watching.call("GET", "balance"))
        watching.call("MULTI")
        watching.call("SET", "balance", seen + 1)
        increments = 1 if watching.call("EXEC") is None else 2
        other.reply()
        found = int(other.call("GET", "balance"))
    require(found == increments, f"{increments} increments were acknowledged, and the key holds {found}")


def wait_until(condition, otherwise):
    """Waits until something holds."""
    deadline = time.monotonic() + SECONDS_MAX
    while not condition():
        assert time.monotonic() < deadline, otherwise
        time.sleep(0.02)


def ask_leader(cluster, *words):
    """Sends a command to the node that leads; whether it can be done shows elsewhere."""
    leader = cluster.leader()
    try:
        if leader is not None:
            Link(leader.host, PORT, 1.0).call(*words)
    except (Refused, LinkBroken):
        pass


def write_anywhere(nodes, *words):
    """Sends a write that may be done twice to these nodes in turn, until one acknowledges it."""
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        for node in nodes:
            try:
                with Link(node.host, PORT, 1.0) as link:
                    link.call(*words)
                    return
            except (Refused, LinkBroken):
                time.sleep(0.01)
    raise AssertionError(f"nobody took {words[:2]} within {SECONDS_MAX} s")


SCENARIOS = (
    a_cut_off_leader_answers_no_read_once_another_may_lead,
    a_cut_off_leader_with_undecided_work_is_sent_a_snapshot,
    a_leader_without_room_lets_another_lead,
    followers_without_room_have_writes_refused_and_reads_served,
    a_cluster_without_room_serves_reads_though_its_leader_dies,
    nobody_waits_for_a_follower_without_room,
    a_follower_whose_disk_hangs_passes_commands_on,
    a_leader_whose_clock_is_a_year_ahead_expires_nothing,
    a_clock_that_is_corrected_on_a_follower_expires_nothing_early,
    an_expired_session_stays_expired_under_a_leader_whose_clock_is_behind,
    a_watched_key_that_is_read_at_a_follower_loses_no_update,
)
