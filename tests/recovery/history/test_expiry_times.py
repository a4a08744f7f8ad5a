"""Expiry times mean wall time wherever they go, while the log's time is far from it. It needs Debian's libfaketime."""

import contextlib
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from recovery import doctor
from servers.clock import SteppingClock
from servers.flavour import flavour_of
from servers.group import Group, Node
from servers.polling import wait_for
from servers.process import Server
from servers.references import REDIS_8
from servers.resp3 import Client

STEP_SECONDS = 8 * 3600
TTL_SECONDS = 1800
# A wrong translation is off by hours, or by 5 % of the TTL.
MARGIN_MS = 1000
# With these, a hash travels in pieces.
LARGE_FIELDS_COUNT = 3000
LARGE_VALUE = "x" * 1000


@pytest.fixture(params=[-STEP_SECONDS, STEP_SECONDS], ids=["slow", "fast"])
def offset_seconds(request):
    return request.param


@pytest.fixture
def clock(files, offset_seconds):
    """A clock that is wrong until the test corrects it."""
    clock = SteppingClock(files)
    clock.set(offset_seconds)
    return clock


def test_replicas_files_and_restores_have_the_true_times(server, files, clock, offset_seconds):
    options = ("--holdfast-files-dir", str(files), "--holdfast-replica-format", "8.8")
    with Node(server, 0, options, directory=files / "data", environment=clock.environment()) as node:
        wait_for(lambda: node.call("SET", "before", 1, "EX", TTL_SECONDS), "the first write")
        clock.set(0)
        at_ms = (int(time.time()) + TTL_SECONDS) * 1000
        write(node, "first", at_ms)
        # At once, so that only the log can have the step.
        node.kill()
        node.start()
        wait_for(lambda: node.call("EXISTS", "before"), "the key from before the step")
        expect(node, "first", at_ms)
        assert abs(int(node.info()["clock_distance_ms"]) / 1000 + offset_seconds) < 60
        check_change_stream(node, at_ms)
        check_redis(node, at_ms)
        check_files(server, node, at_ms)
        check_undo(node, at_ms)
        check_long_gap(node, clock)


def test_a_copy_that_was_made_by_a_wrong_clock_gets_the_times_of_its_primary(server, clock):
    at_ms = (int(time.time()) + TTL_SECONDS) * 1000
    with redis_with() as redis, Node(server, environment=clock.environment()) as node:
        write(redis, "copied", at_ms)
        with Client(redis.port) as client:
            client("CONFIG", "SET", "repl-diskless-sync-delay", 0)
        wait_for(lambda: node.call("REPLICAOF", "127.0.0.1", redis.port), "REPLICAOF")
        wait_for(lambda: node.info()["master_link_status"] == "up", "the full sync")
        clock.set(0)
        wait_for(lambda: abs(node.call("PEXPIRETIME", "copied:key") - at_ms) < MARGIN_MS, "another full sync")
        wait_for(lambda: node.info()["master_link_status"] == "up", "its end")
        node.call("REPLICAOF", "NO", "ONE")
        expect(node, "copied", at_ms)


def test_a_leader_whose_clock_is_outvoted_imports_and_backs_up_the_true_times(server, files, clock, offset_seconds):
    at_ms = (int(time.time()) + TTL_SECONDS) * 1000
    group = Group(server)
    wrong, right = group.nodes[1], group.nodes[2]

    def make_leader(node):
        def leads():
            if (leader := group.leader()) is not node:
                leader.call("RAFT", "TRANSFER", node.id)
            return leader is node

        wait_for(leads, "the transfer")

    def expect_at_right_node(*prefixes):
        make_leader(right)
        for prefix in prefixes:
            expect(right, prefix, at_ms)

    with redis_with() as redis, Client(redis.port) as client:
        write(redis, "saved", at_ms)
        client("CONFIG", "SET", "repl-diskless-sync-delay", 0)
        client("SAVE")
        wrong.environment |= clock.environment()
        wrong.extra += ("--import", str(redis.directory / "dump.rdb"))
        with group:
            expect_at_right_node("saved")
            for node, seconds in ((right, 0), (wrong, offset_seconds)):
                assert abs(int(node.info()["clock_distance_ms"]) / 1000 - seconds) < 60
            wait_for(lambda: right.call("FLUSHALL"), "the flush")
            make_leader(wrong)
            wait_for(lambda: wrong.call("REPLICAOF", "127.0.0.1", redis.port), "REPLICAOF")
            wait_for(lambda: wrong.info()["master_link_status"] == "up", "the full sync")
            write(redis, "streamed", at_ms)
            client("SET", "end", 1)
            wait_for(lambda: wrong.call("EXISTS", "end") and wrong.call("REPLICAOF", "NO", "ONE"), "the cut-over")
            expect_at_right_node("saved", "streamed")
            make_leader(wrong)
            wrong.await_log("ALARM: the system clock is outvoted")
            write(wrong, "last", at_ms)

            def is_backed_up():
                doctor.run("backup", wrong.directory, "--to", files / "backup")
                return doctor.history(files / "backup", "last:end")

            wait_for(lambda: wrong.call("SET", "last:end", 1), "the last write")
            wait_for(is_backed_up, "the backup")
    # The server runs the doctor to read a backup.
    environment = {"PATH": doctor.search_path()}
    with Node(server, 3, ("--import", str(files / "backup")), environment=environment) as restored:
        wait_for(lambda: restored.call("EXISTS", "last:end"), "the restore")
        for prefix in ("saved", "streamed", "last"):
            expect(restored, prefix, at_ms)


def write(server: Server, prefix: str, at_ms: int) -> None:
    """Writes a key, a field and a large hash that expire at this time."""
    with Client(server.port) as client:
        client("SET", f"{prefix}:key", 1, "PXAT", at_ms)
        client("SET", f"{prefix}:later", 1)
        client("PEXPIREAT", f"{prefix}:later", at_ms)
        client("HSETEX", f"{prefix}:hash", "PXAT", at_ms, "FIELDS", 1, "0", 1)
        client("RESTORE", f"{prefix}:copy", at_ms, client("DUMP", f"{prefix}:hash"), "ABSTTL")
        pairs = [word for field in range(LARGE_FIELDS_COUNT) for word in (field, LARGE_VALUE)]
        client("HSET", f"{prefix}:large", *pairs)
        client("HPEXPIREAT", f"{prefix}:large", at_ms, "FIELDS", 1, "0")
        client("PEXPIREAT", f"{prefix}:large", at_ms)


def expect(server: Server, prefix: str, at_ms: int) -> None:
    """Everything that `write` has written expires at this time."""
    with Client(server.port) as client:
        found = {name: client("PEXPIRETIME", f"{prefix}:{name}") for name in ("key", "later", "copy", "large")}
        for name in ("hash", "copy", "large"):
            found[f"field of {name}"] = client("HPEXPIRETIME", f"{prefix}:{name}", "FIELDS", 1, "0")[0]
    wrong = {name: ms - at_ms for name, ms in found.items() if abs(ms - at_ms) > MARGIN_MS}
    assert not wrong, f"{server.flavour.name}: these are off by so many ms: {wrong}"


def check_change_stream(node: Node, at_ms: int) -> None:
    """An entry has its key's expiry time."""
    node.call("CHANGES", "CREATE", "changes", "PREFIX", "watched:")
    node.call("SET", "watched:key", 1, "PXAT", at_ms)
    [(_, entry)] = node.call("XRANGE", "changes", "-", "+")
    assert abs(int(entry[entry.index("expires-at") + 1]) - at_ms) <= 1, entry
    node.call("CHANGES", "DROP", "changes")
    node.call("DEL", "changes", "watched:key")


@contextlib.contextmanager
def redis_with(file: Path | None = None) -> Iterator[Server]:
    """Redis 8.8, which has loaded this file."""
    server = Server(flavour_of(REDIS_8.binary()), "volatile")
    if file:
        shutil.copy(file, server.directory / "dump.rdb")
    with server:
        yield server


def check_redis(node: Node, at_ms: int) -> None:
    """A replica gets them in its snapshot and in its stream, and so does the target of MIGRATE."""
    with redis_with() as redis, Client(redis.port) as client:
        client("REPLICAOF", "127.0.0.1", node.port)
        wait_for(lambda: client.info()["master_link_status"] == "up", "the full sync")
        write(node, "streamed", at_ms)
        node.call("SET", "end", 1)
        wait_for(lambda: client("EXISTS", "end"), "the stream")
        expect(redis, "first", at_ms)
        expect(redis, "streamed", at_ms)
        client("REPLICAOF", "NO", "ONE")
        client("FLUSHALL")
        node.call("MIGRATE", "127.0.0.1", redis.port, "", 0, 15_000, "KEYS", *node.call("KEYS", "streamed:*"))
        expect(redis, "streamed", at_ms)


def check_files(binary: str, node: Node, at_ms: int) -> None:
    """Each kind of file gives them to Redis, and to a Holdfast whose log has another time."""
    files = node.directory.parent
    node.call("HOLDFAST", "EXPORT", "exported.rdb", "TARGET", "8.8")
    wait_for(lambda: (files / "exported.rdb").exists(), "the export")
    wait_for(lambda: node.call("SAVE"), "a snapshot")
    shutil.copy(node.directory / "dump.rdb", files / "snapshot.rdb")
    doctor.run("convert", files / "snapshot.rdb", "--to", "rdb12", "--output", files / "converted.rdb")
    doctor.run("restore", node.directory, "--output", files / "restored.rdb")
    subprocess.run(["redis-cli", "-p", str(node.port), "--rdb", files / "fetched.rdb"], check=True, capture_output=True)
    for name in ("exported.rdb", "converted.rdb", "restored.rdb", "fetched.rdb"):
        with redis_with(files / name) as redis:
            expect(redis, "first", at_ms)
    with Node(binary, 1, ("--import", str(files / "snapshot.rdb"))) as other:
        wait_for(lambda: other.call("EXISTS", "before"), "the import")
        expect(other, "first", at_ms)
    node.call("DEL", *node.call("KEYS", "first:*"))
    node.call("HOLDFAST", "IMPORT", "exported.rdb", "REPLACE")
    wait_for(lambda: node.info()["import_last_status"] == "ok" and len(node.call("KEYS", "first:*")) == 5, "the import")
    expect(node, "first", at_ms)
    node.call("DEBUG", "RELOAD")
    expect(node, "first", at_ms)


def check_undo(node: Node, at_ms: int) -> None:
    """Both ways to undo a flush keep them."""
    for way in ("--before-flush", "--skip-flush"):
        node.call("FLUSHALL")
        doctor.run("restore", node.directory, way, "--pattern", "first:*", "--into", f"redis://{node.address}")
        expect(node, "first", at_ms)


def check_long_gap(node: Node, clock: SteppingClock) -> None:
    """A start with a clock that is days ahead says how many keys expire. One of the five has no TTL of its own."""
    node.kill()
    clock.set(3 * 86_400)
    node.start()
    wait_for(lambda: " 4 keys expire now" in node.log_tail(20_000), "the count in the server log")
