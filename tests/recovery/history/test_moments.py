"""Restores at random moments equal a live replay, while and after the nodes suffer faults."""

import contextlib
import json
import random
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import redis
from recovery import doctor
from servers import Server, flavour_of
from servers.group import Group, Node
from servers.saving import save

from .ledger import Ledger, arguments_of

MOMENTS = 100
ATTEMPTS_MAX = 20
# A commit takes at least 4 KiB, so this many steps fill a segment.
SEGMENT_STEPS = 200
OPTIONS = ("--wal-segment-bytes", "1mb", "--holdfast-lagging-log-bytes-max", "1", "--holdfast-snapshot-log-bytes", "300kb")


def test_restores_equal_a_live_replay(server, start_group):
    compare_with_replay(server, start_group(*OPTIONS), 1)


@pytest.mark.long
def test_with_other_writes_and_moments(server, start_group, seed):
    compare_with_replay(server, start_group(*OPTIONS), seed)


def compare_with_replay(binary: str, cluster: Group, seed: int) -> None:
    """The seed fixes the writes and the moments, but not the timing of the faults."""
    dice, ledger = random.Random(seed), Ledger(cluster, seed)
    restored = suffer_faults(cluster, ledger)
    digests = replay(binary, seed, len(ledger.times_ms))
    assert restored, "nothing was restored during the faults"
    assert restored <= set(digests.values()), "a restore during the faults gave a state that never was"
    ranges = {node.id: doctor.report("check", node.directory)["restorable"]["ranges"] for node in cluster.nodes}
    assert any(len(of_node) > 1 for of_node in ranges.values()), f"no snapshot install left a gap: {ranges}"

    def compare(step: int, nodes: list[Node]) -> None:
        digest = restore(ranges, nodes, ledger.times_ms[step])
        assert digest == digests[step], f"step {step} at {ledger.times_ms[step]} differs; nodes {[it.id for it in nodes]}"

    steps = dice.sample(sorted(ledger.times_ms), MOMENTS)
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(compare, steps, [dice.sample(cluster.nodes, 3) for _ in steps]))
    for node in cluster.nodes:
        assert not doctor.history(node.directory, "never"), f"node {node.id} lists an uncommitted write"


def suffer_faults(cluster: Group, ledger: Ledger) -> set[str]:
    """Returns the digests of the restores that ran meanwhile."""
    with ThreadPoolExecutor(1) as pool:
        ledger.start()
        try:
            ledger.write(20)
            reading = pool.submit(read_until, ledger.stopped, cluster)
            for fault in (transfer, kill_while_archiving, install_snapshot, lose_uncommitted_write, kill_while_archiving):
                fault(cluster, ledger)
                assert len(cluster.followers()) == 2, "a node has ended"
            ledger.write(50)
        finally:
            ledger.stopped.set()
            ledger.join()
    return reading.result()


def restore(ranges: dict[int, Any], nodes: list[Node], time_ms: int) -> str:
    """The digest at a moment, from the first node that has it. The others must say what they have."""
    for node in nodes:
        done = doctor.run("restore", node.directory, "--to-time", time_ms, "--json", status=(0, 4))
        if done.returncode == 0:
            return json.loads(done.stdout)["digest"]
        for known in ranges[node.id]:
            first, last = known["earliest"], known["latest"]
            assert not first["time_ms"] <= time_ms <= last["time_ms"], f"check promised {time_ms}: {done.stderr}"
            assert first["time"] in done.stderr, done.stderr
    raise AssertionError(f"no node can restore {time_ms}: {ranges}")


def replay(binary: str, seed: int, steps: int) -> dict[int, str]:
    """The digest after each step, on a server that has no faults."""
    with Server(flavour_of(binary)) as server:
        pipeline = redis.Redis(port=server.port, decode_responses=True).pipeline(transaction=False)
        for step in range(1, steps + 1):
            pipeline.execute_command(*arguments_of(seed, step))
            pipeline.execute_command("DEBUG", "DIGEST")
        return dict(enumerate(pipeline.execute()[1::2], start=1))


def read_until(stopped: threading.Event, cluster: Group) -> set[str]:
    """Checks, lists and restores each data directory in turn, whether or not its node is running."""
    digests = set()
    while not stopped.wait(0.1):
        for data in (node.directory for node in cluster.nodes):
            doctor.report("check", data)
            digests.add(doctor.report("restore", data)["digest"])
            listed = doctor.listing(data, "step")
            steps = [int(json.loads(line)["command"][2]) for line in listed.stdout.splitlines()]
            assert steps == sorted(set(steps)), f"{data} lists a step twice or out of order"
            assert json.loads(listed.stderr)["gaps"] or steps == list(range(1, len(steps) + 1)), f"{data} skips a step"
    return digests


def transfer(cluster: Group, ledger: Ledger) -> None:
    """Leadership moves under load."""
    ledger.order(SEGMENT_STEPS)
    # An election may get there first.
    with contextlib.suppress(redis.ResponseError):
        cluster.leader().redis_py().execute_command("RAFT", "TRANSFER", cluster.followers()[0].id)
    ledger.wait()


def kill_while_archiving(cluster: Group, ledger: Ledger) -> None:
    """The leader is killed while it has an unfinished file in its history."""
    leader = cluster.leader()
    [history] = (leader.directory / "history").iterdir()
    ledger.order(SEGMENT_STEPS)
    for _attempt in range(ATTEMPTS_MAX):
        while not (is_archiving := any(history.glob("0*.tmp"))) and len(ledger.times_ms) < ledger.goal:
            assert ledger.is_alive(), "the writer has failed"
            time.sleep(0.0002)
        if is_archiving:
            break
        ledger.order(SEGMENT_STEPS // 2)
    assert is_archiving, "no segment was seen being archived"
    leader.kill()
    ledger.wait()
    leader.start()


def install_snapshot(cluster: Group, ledger: Ledger) -> None:
    """A follower misses entries that the others then purge."""
    follower = cluster.followers()[0]
    follower.kill()
    for _round in range(4):
        ledger.write(SEGMENT_STEPS // 4)
        for node in cluster.others(follower):
            save(node)
    follower.start()
    ledger.write(SEGMENT_STEPS // 4)


def lose_uncommitted_write(cluster: Group, ledger: Ledger) -> None:
    """The leader logs a write that no other node gets, and later has to truncate it."""
    # The leader logs nothing if it has lost its lease by then.
    for _attempt in range(ATTEMPTS_MAX):
        leader = cluster.leader()
        followers = cluster.others(leader)
        with socket.create_connection(("127.0.0.1", leader.port)) as link:
            for node in followers:
                node.kill()
            link.sendall(b"SET never committed\r\n")
            assert not doctor.history(leader.directory, "never"), "an uncommitted write is listed"
            leader.kill()
        is_logged = "SET never" in doctor.run("inspect", leader.directory, "--commands", "--pattern", "never").stdout
        for node in followers:
            node.start()
        ledger.write(20)
        leader.start()
        if is_logged:
            return
        cluster.followers()
    raise AssertionError("no leader logged the write")
