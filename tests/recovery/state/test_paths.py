"""Every kind of state through every path. It arrives whole, or is named as left behind."""

import shutil

import pytest
from recovery import doctor
from servers.clock import SteppingClock
from servers.group import STABLE
from servers.polling import wait_for
from servers.resp3 import ReplyError

from . import kinds
from .kinds import DIGESTS, INDEXES, LIBRARIES, PORTABLE, RULES, SCRIPTS, SETTINGS, USERS, define, state_of
from .scene import hand_over, left_behind, run_job


@pytest.fixture
def clock(files):
    clock = SteppingClock(files)
    clock.set(0)
    return clock


@pytest.fixture
def source(scene, clock):
    """A node with every kind."""
    node = start_on_clock(scene, clock).leader()
    kinds.fill(node, clock)
    return node


def start_on_clock(scene, clock, *options, size=1):
    group = scene.group(*kinds.OPTIONS, *options, size=size)
    for node in group.nodes:
        node.environment |= clock.environment()
    return scene.stack.enter_context(group)


def check(state, node, left=(), report=None):
    """The node has the portable part of this state, apart from the kinds that the report or its log names."""
    found = state_of(node)
    assert {kind: found[kind] for kind in PORTABLE} == {kind: [] if kind in left else state[kind] for kind in PORTABLE}
    if report is None:
        wait_for(lambda: all(kind in left_behind(node) for kind in left), f"{left} in the server log")
        report = left_behind(node)
    assert {kind for kind in PORTABLE if kind in report} == set(left), report


def check_member(state, node):
    """The node has all of this state. A new leader may have added a clock record."""
    found = state_of(node)
    assert state["clock records"][0] in found["clock records"][0]
    assert {**found, "clock records": state["clock records"]} == state


def test_every_declared_kind_has_a_sample():
    assert kinds.declared() == {kind: kind in PORTABLE for kind in kinds.FIELDS}


def test_replication_snapshot_install_and_restart(scene, clock):
    group = start_on_clock(scene, clock, *STABLE, size=3)
    follower, late = group.followers()
    late.kill()
    leader = group.leader()
    kinds.fill(leader, clock)
    leader.call("HOLDFAST", "HISTORY", "PURGE")
    state = state_of(leader)
    group.restart(late)
    for node in (late, follower):
        hand_over(node)
        check_member(state, node)
    late.await_log("loading the snapshot")
    group.kill()
    for node in group.nodes:
        node.launch()
    check_member(state, group.leader())


def test_a_repair_is_remembered_but_not_imported(scene, stack):
    group = stack.enter_context(scene.group("--holdfast-self-repair", "yes", size=3))
    lost = group.followers()[0]
    lost.kill()
    shutil.rmtree(lost.directory)
    lost.launch()
    wait_for(lambda: any(" ended " in it for it in state_of(group.leader())[kinds.REPAIRS]), "the repair")
    records = state_of(group.leader())[kinds.REPAIRS]
    snapshot = scene.snapshot(group.leader(), "in.rdb")
    group.kill()
    for node in group.nodes:
        node.launch()
    assert state_of(group.leader())[kinds.REPAIRS] == records
    assert state_of(scene.node("--import", snapshot))[kinds.REPAIRS] == []


def test_a_failed_index_is_remembered_but_not_imported(scene):
    node = scene.node("--maxmemory", "32mb")
    node.call("EVAL", "for n = 1, 4000 do redis.call('HSET', n, 'f', string.rep('x', 500)) end", 0)
    node.call("FT.CREATE", "large", "SCHEMA", *(word for n in range(40) for word in ("f", "AS", f"f{n}", "TAG")))
    node.await_log("its build failed")
    assert "FAILED" in state_of(node)[kinds.BUILDS][0]
    copy = scene.node("--maxmemory", "32mb", "--import", scene.snapshot(node, "in.rdb"))
    assert (copy.call("DBSIZE"), state_of(copy)[INDEXES], state_of(copy)[kinds.BUILDS]) == (4000, [], [])


def test_backup_and_recovery(scene, source, files):
    # These are in the backup's log, and the others in its base.
    define(source, "second")
    source.call("CONFIG", "SET", "lfu-log-factor", 3)
    backup = scene.backup(source)
    state = state_of(source)
    check(state, scene.node("--import", backup))
    doctor.run("restore", backup, "--pattern", "first:*", "--output", files / "some.rdb")
    check(state, scene.node("--import", files / "some.rdb"))


def test_imports(scene, source):
    state = state_of(source)
    check(state, scene.node("--import", scene.snapshot(source, "in.rdb")))
    for mode in ([], ["FLUSH"], ["REPLACE"]):
        node = scene.node()
        run_job(node, "import", "in.rdb", *mode)
        check(state, node, [SETTINGS, RULES] + ([USERS, DIGESTS] if mode else []))


def shards(scene, first):
    second = scene.node()
    wait_for(lambda: first.call("SHARD", "ADD", second.address, "NOREBALANCE"), "SHARD ADD")
    wait_for(lambda: first.call("SHARD", "MOVE", 0, 99, 2), "SHARD MOVE")
    wait_for(lambda: first.call("SHARD", "STATUS")["state"] == "stable", "the end of the move")
    assert len(second.call("CLUSTER", "SLOTS")) == 2, first.call("SHARD", "STATUS")
    return [first, second]


def test_shard_add_backup_and_import(scene, source, files):
    state = state_of(source)
    with pytest.raises(ReplyError, match="index"):
        source.call("SHARD", "ADD", scene.node().address)
    source.call("FT.DROPINDEX", "first")
    state[INDEXES] = []
    source.call("SHARD", "MODE", "STRICT")
    old = shards(scene, source)
    [warning] = source.call("SHARD", "STATUS")["warnings"]
    check(state, old[1], [SETTINGS], warning.replace("different settings", SETTINGS))

    source.call("SHARD", "BACKUP", "all")
    check(state, scene.node("--import", files / "all"))
    for mode in ([], ["FLUSH"]):
        new = shards(scene, scene.node())
        if mode:
            # The first attempt fails on one shard.
            new[1].call("CONFIG", "SET-LOCAL", "maxmemory", 1)
            with pytest.raises(ReplyError, match="maxmemory"):
                new[0].call("SHARD", "IMPORT", "all", *mode)
            new[1].call("CONFIG", "SET-LOCAL", "maxmemory", 0)
        new[0].call("SHARD", "IMPORT", "all", *mode)
        for before, after in zip(old, new, strict=True):
            check(state, after, [SETTINGS] + ([USERS, DIGESTS] if mode else []))
            streams = [[(it["key"], it["length"]) for it in node.call("CHANGES", "LIST")] for node in (before, after)]
            assert streams[0] == streams[1]


def test_replicaof_and_diff_of_servers(scene, source):
    state, replica = state_of(source), scene.node()
    replica.call("REPLICAOF", "127.0.0.1", source.port)
    wait_for(lambda: replica.info()["master_link_status"] == "up", "the full sync")
    check(state, replica, [USERS, DIGESTS, SETTINGS, RULES])

    define(source, "second")
    source.call("FT.DROPINDEX", "first")
    source.call("FT.ALTER", "second", "SCHEMA", "ADD", "age", "NUMERIC")
    source.call("SET", "done", 1)
    wait_for(lambda: replica.call("EXISTS", "done"), "the stream")
    state = state_of(source)
    check(state, replica, [USERS, DIGESTS, SETTINGS, RULES])
    diff = ("diff", f"redis://{source.address}", f"redis://{replica.address}", "--rechecks", 0)
    report = doctor.said(*diff)
    for line in (f"{USERS}: second", f"{RULES}: second-log", f"{SETTINGS}: maxmemory-policy"):
        assert f"note: {line} is only in the first" in report

    replica.call("REPLICAOF", "NO", "ONE")
    replica.call("FUNCTION", "DELETE", "first")
    replica.call("FT.ALTER", "second", "SCHEMA", "ADD", "city", "TAG")
    report = doctor.said(*diff, status=1)
    assert f"! {LIBRARIES}: first is only in the first\n! {INDEXES}: second differs\n" in report


def test_export(scene, source, files):
    state = state_of(source)
    info = run_job(source, "export", "out.rdb")
    losses = info["export_last_losses"]
    data = (SCRIPTS, USERS, DIGESTS, INDEXES, RULES)
    assert int(info["export_last_losses_count"]) == sum(len(state[kind]) for kind in data)
    check(state, scene.node("--import", files / "out.rdb"), [*data, SETTINGS], losses)


def test_split_merge_and_diff_of_files(scene, source, files):
    state = state_of(source)
    first, other = scene.snapshot(source, "first.rdb"), scene.node()
    doctor.run("split", first, "--parts", 2, "--to", "rdb12", "--output-prefix", files / "part")
    parts = [files / f"part-{number}.rdb" for number in range(2)]
    for part in parts:
        check(state, scene.node("--import", part))

    report = doctor.said("diff", first, scene.snapshot(other, "empty.rdb"), status=1)
    assert [kind for kind in PORTABLE if kind not in report] == []

    define(other, "second")
    other.call("CONFIG", "SET", "lfu-log-factor", 3)
    merged = files / "merged.rdb"
    doctor.run("merge", *parts, scene.snapshot(other, "second.rdb"), "--to", "rdb12", "--output", merged)
    state = {kind: sorted(state[kind] + more) for kind, more in state_of(other).items()}
    check(state, scene.node("--import", merged))
