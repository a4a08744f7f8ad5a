"""Failed ATOMIC blocks leave no trace: Holdfast against a Redis 8.8 that gets only the blocks that succeeded.

Each random block fails at every position before it succeeds. Contents, replies, messages, WATCH results and woken
clients must be equal: on one node, in suspended scripts, during snapshots, through a follower and during slot moves.
"""

import contextlib
import time

import pytest
from servers import Server, flavour_of
from servers.children import pause, resume
from servers.references import REDIS_8
from servers.shards import WAIT_SECONDS_MAX, slot_of_tag, wait_for

from .blocks import TAG, Generator, KilledScript, Script, SlowScript, Transaction, initial_commands
from .comparison import Comparison, await_suspension, expect_error, kill_script
from .side import Side

_QUICK = (Transaction, Script)
_ALL = (Transaction, Script, SlowScript, KilledScript)
_SUSPEND_AT_ONCE = ["CONFIG", "SET", "busy-reply-threshold", "1"]
# So that a block can meet an expired key.
_NO_ACTIVE_EXPIRY = ["DEBUG", "SET-ACTIVE-EXPIRE", "0"]
_ROUNDS_COUNT = 3
# Enough keys for a copy that lasts until the test has seen it.
_BALLAST_COUNT = 20_000
# The walk is at most 8 MiB ahead of the file. With these values that is under a third of the ballast.
_SNAPSHOT_VALUE_BYTES = 1500
_SLOT = slot_of_tag(TAG[1:-1])


@pytest.fixture
def redis():
    with Server(flavour_of(REDIS_8.binary()), "volatile", ("--notify-keyspace-events", "EAn")) as redis:
        yield redis


@pytest.fixture
def comparison(dice):
    return Comparison(Generator(dice))


@contextlib.contextmanager
def connected(redis, port, leader_port=None):
    """The clients of both servers. Empty servers get the initial data."""
    with Side(redis.port) as theirs, Side(port, leader_port) as ours:
        for side in (theirs, ours):
            assert side.admin.ask(_NO_ACTIVE_EXPIRY) == ("+", "OK")
        if theirs.actor.ask(["DBSIZE"]) == (":", "0"):
            for side in (theirs, ours):
                side.run(initial_commands())
        ours.run([_SUSPEND_AT_ONCE])
        assert ours.contents() == theirs.contents()
        yield theirs, ours


def restart_and_compare(node, redis):
    node.kill()
    node.start()
    with connected(redis, node.port):
        pass


@pytest.mark.parametrize("rounds", [[_QUICK] * _ROUNDS_COUNT, [(SlowScript, KilledScript)]], ids=["quick", "suspended"])
def test_on_one_node(server, options, redis, comparison, rounds):
    with Server(flavour_of(server), extra=options) as node:
        with connected(redis, node.port) as sides:
            for forms in rounds:
                comparison.run(*sides, forms)
        restart_and_compare(node, redis)


def test_during_a_snapshot(server, options, redis, comparison):
    """The blocks change keys that the snapshot's walk has not reached. A restart then loads that snapshot."""
    with Server(flavour_of(server), extra=(*options, "--rdbcompression", "no", "--save", "")) as node:
        for _ in range(_ROUNDS_COUNT):
            with connected(redis, node.port) as (theirs, ours):
                add_ballast((theirs, ours), "ballast", _SNAPSHOT_VALUE_BYTES)
                ours.run([["CONFIG", "SET", "holdfast-snapshot-rate-limit", "50kb"], ["BGSAVE"]])
                wait_for(lambda: ours.info("persistence")["current_save_keys_total"] != "0", "the snapshot to start")
                comparison.run(theirs, ours, _QUICK)
                info = ours.info("persistence")
                written_count, total_count = (int(info[f"current_save_keys_{it}"]) for it in ("processed", "total"))
                assert written_count < total_count / 2, f"the walk may have passed the keys: {info}"
                ours.run([["CONFIG", "SET", "holdfast-snapshot-rate-limit", "0"]])
                wait_for(lambda: ours.info("persistence")["rdb_bgsave_in_progress"] == "0", "the snapshot")
                assert ours.info("persistence")["rdb_last_bgsave_status"] == "ok"
            restart_and_compare(node, redis)


def test_through_a_follower(start_group, options, redis, comparison):
    cluster = start_group(*options)
    follower = cluster.followers()[0]
    wait_for(lambda: follower.call("DBSIZE") == 0, "the follower")
    with connected(redis, follower.port, cluster.leader().port) as sides:
        for forms in (_QUICK, _ALL):
            comparison.run(*sides, forms)
    wait_for(lambda: len({node.call("DEBUG", "DIGEST") for node in cluster.nodes}) == 1, "equal digests")


def test_during_a_slot_move(start_deployment, options, redis, comparison):
    """The blocks run while the target is paused in the copy. It continues during a script that is then killed."""
    deployment = start_deployment(2, *options, size=1)
    deployment.set_mode("strict")
    shard_ids = [1, *deployment.add(deployment.groups[1:], "NOREBALANCE")]
    owner, rounds_count = 0, 0
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while rounds_count < _ROUNDS_COUNT:
        assert time.monotonic() < deadline, "the moves end before they can be paused"
        source, target = deployment.nodes[owner], deployment.nodes[1 - owner]
        with connected(redis, source.port) as sides:
            add_ballast(sides, TAG + "ballast", 10)
            done_count = sides[1].info("cluster")["shard_moves_done"]
            source.call("SHARD", "MOVE", _SLOT, _SLOT, shard_ids[1 - owner])
            if pause_in_copy(sides[1], target, done_count):
                run_during_move(sides, target, comparison, is_last=rounds_count == _ROUNDS_COUNT - 1)
                rounds_count += 1
                deadline = time.monotonic() + WAIT_SECONDS_MAX
        deployment.await_plans()
        owner = 1 - owner
    with connected(redis, deployment.nodes[owner].port):
        pass


def pause_in_copy(source, target, done_count):
    """Stops the target's process. Returns False, with the target running, if the copy was over by then."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while (info := source.info("cluster"))["shard_move_stage"] != "copy":
        assert time.monotonic() < deadline, f"no slot moves: {info}"
        if info["shard_moves_done"] != done_count:
            return False
    pause(target.process)
    # A reply that the target has already sent may still end the copy.
    source.run([["WAIT", "1", "50"]])
    if source.info("cluster")["shard_move_stage"] == "copy":
        return True
    resume(target.process)
    return False


def run_during_move(sides, target, comparison, is_last):
    ours = sides[1]
    comparison.run(*sides, _QUICK)
    assert ours.info("cluster")["shard_move_stage"] == "copy"
    if not is_last:
        resume(target.process)
        return
    block = next(comparison.generator.blocks())
    request, error = KilledScript(comparison.generator.random).failing(block, len(block))
    ours.actor.send(request)
    await_suspension(ours)
    resume(target.process)
    wait_for(lambda: target.call("PING"), "the target")
    kill_script(ours)
    expect_error(ours, request, error)


def add_ballast(sides, prefix, value_bytes):
    for side in sides:
        side.run([["DEBUG", "POPULATE", str(_BALLAST_COUNT), prefix, str(value_bytes)]])
        side.messages()
