"""Failed ATOMIC blocks leave no trace: Holdfast against a Redis 8.8 that gets only the blocks that succeeded.

    python3 tests/atomic [--server PATH] [--part NAME] [--seed N]

Each random block fails at every position before it succeeds. Contents, replies, messages, WATCH results and woken
clients must be equal: on one node, in suspended scripts, during snapshots, through a follower and during slot moves.
Another part checks decimal amounts against Python. The last one runs a transfer with redis-py and ioredis, plain and cluster, at default settings.

Needs Redis 8.8 (python3 tests/servers/references.py), Node, npm and pip. Exit status: 0 all is well, 1 otherwise.
"""

import argparse
import contextlib
import pathlib
import random
import signal
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[1:1] = [str(TESTS), str(TESTS / "failover"), str(TESTS / "compat" / "differential")]

import amounts
import libraries
from blocks import TAG, Generator, KilledScript, Script, SlowScript, Transaction, initial_commands
from comparison import Comparison, await_suspension, expect_error, kill_script, require_equal
from servers import Server, flavour_of, target_directory
from servers.references import REDIS_8
from servers.shards import WAIT_SECONDS_MAX, Deployment, slot_of_tag, wait_for
from side import Side

_NOTIFY = ("--notify-keyspace-events", "EAn")
# A busy machine must cause neither an election nor the end of a move.
_OPTIONS = (
    *_NOTIFY,
    *("--holdfast-compatibility", "8", "--wal-segment-bytes", "4mb"),
    *("--holdfast-election-timeout-ms", "3000", "--holdfast-heartbeat-interval-ms", "300"),
    *("--holdfast-shard-link-timeout-ms", str(WAIT_SECONDS_MAX * 1000)),
)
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


def main():
    parts = {"one-node": one_node, "suspended": suspended, "snapshot": snapshot, "follower": follower, "move": move}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--part", choices=[*parts, "amounts", "libraries"])
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    for name in [options.part] if options.part else [*parts, "amounts", "libraries"]:
        began = time.monotonic()
        if name == "libraries":
            summary = libraries.check(options.server, _OPTIONS)
        elif name == "amounts":
            summary = amounts.check(options.server, random.Random(options.seed))
        else:
            comparison = Comparison(Generator(random.Random(f"{options.seed}-{name}")))
            with Server(flavour_of(REDIS_8.binary()), "volatile", _NOTIFY) as redis:
                parts[name](options.server, redis, comparison)
            summary = comparison.summary()
        print(f"{name}: {summary}; passed in {time.monotonic() - began:.0f} s", flush=True)


@contextlib.contextmanager
def connected(redis, port, leader_port=None):
    """The clients of both servers. Empty servers get the initial data."""
    with Side(redis.port) as theirs, Side(port, leader_port) as ours:
        for side in (theirs, ours):
            require_equal("the reply to DEBUG", ("+", "OK"), side.admin.ask(_NO_ACTIVE_EXPIRY))
        if theirs.actor.ask(["DBSIZE"]) == (":", "0"):
            for side in (theirs, ours):
                side.run(initial_commands())
        ours.run([_SUSPEND_AT_ONCE])
        require_equal("the contents", theirs.contents(), ours.contents())
        yield theirs, ours


def restart_and_compare(server, redis):
    server.kill()
    server.start()
    with connected(redis, server.port):
        pass


def one_node(binary, redis, comparison, forms=_QUICK, rounds_count=_ROUNDS_COUNT):
    with Server(flavour_of(binary), extra=_OPTIONS) as server:
        with connected(redis, server.port) as sides:
            for _ in range(rounds_count):
                comparison.run(*sides, forms)
        restart_and_compare(server, redis)


def suspended(binary, redis, comparison):
    one_node(binary, redis, comparison, (SlowScript, KilledScript), rounds_count=1)


def snapshot(binary, redis, comparison):
    """The blocks change keys that the snapshot's walk has not reached. A restart then loads that snapshot."""
    with Server(flavour_of(binary), extra=(*_OPTIONS, "--rdbcompression", "no")) as server:
        for _ in range(_ROUNDS_COUNT):
            with connected(redis, server.port) as (theirs, ours):
                add_ballast((theirs, ours), "ballast", _SNAPSHOT_VALUE_BYTES)
                ours.run([["CONFIG", "SET", "holdfast-snapshot-rate-limit", "50kb"], ["BGSAVE"]])
                wait_for(lambda: ours.info("persistence")["current_save_keys_total"] != "0", "the snapshot to start")
                comparison.run(theirs, ours, _QUICK)
                info = ours.info("persistence")
                written_count, total_count = (int(info[f"current_save_keys_{it}"]) for it in ("processed", "total"))
                assert written_count < total_count / 2, f"the walk may have passed the keys: {info}"
                ours.run([["CONFIG", "SET", "holdfast-snapshot-rate-limit", "0"]])
                wait_for(lambda: ours.info("persistence")["rdb_bgsave_in_progress"] == "0", "the snapshot")
                require_equal("the snapshot's status", "ok", ours.info("persistence")["rdb_last_bgsave_status"])
            restart_and_compare(server, redis)


def follower(binary, redis, comparison):
    with Deployment(binary, 1, options=_OPTIONS) as deployment:
        leader = deployment.groups[0].leader()
        node = next(node for node in deployment.nodes if node is not leader)
        wait_for(lambda: node.call("DBSIZE") == 0, "the follower")
        with connected(redis, node.port, leader.port) as sides:
            for forms in (_QUICK, _ALL):
                comparison.run(*sides, forms)
        wait_for(lambda: len({it.call("DEBUG", "DIGEST") for it in deployment.nodes}) == 1, "equal digests")


def move(binary, redis, comparison):
    """The blocks run while the target is paused in the copy. It continues during a script that is then killed."""
    with Deployment(binary, 2, nodes_count=1, options=_OPTIONS) as deployment:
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
    target.process.send_signal(signal.SIGSTOP)
    # A reply that the target has already sent may still end the copy.
    source.run([["WAIT", "1", "50"]])
    if source.info("cluster")["shard_move_stage"] == "copy":
        return True
    target.process.send_signal(signal.SIGCONT)
    return False


def run_during_move(sides, target, comparison, is_last):
    ours = sides[1]
    comparison.run(*sides, _QUICK)
    require_equal("the stage of the move", "copy", ours.info("cluster")["shard_move_stage"])
    if not is_last:
        target.process.send_signal(signal.SIGCONT)
        return
    block = next(comparison.generator.blocks())
    request, error = KilledScript(comparison.generator.random).failing(block, len(block))
    ours.actor.send(request)
    await_suspension(ours)
    target.process.send_signal(signal.SIGCONT)
    wait_for(lambda: target.call("PING"), "the target")
    kill_script(ours)
    expect_error(ours, request, error)


def add_ballast(sides, prefix, value_bytes):
    for side in sides:
        side.run([["DEBUG", "POPULATE", str(_BALLAST_COUNT), prefix, str(value_bytes)]])
        side.messages()


if __name__ == "__main__":
    main()
