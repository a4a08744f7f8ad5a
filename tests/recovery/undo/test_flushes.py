"""`--before-flush` and `--skip-flush`: which flush is undone, and what becomes of the writes after it."""

import json
import re
import shutil

from recovery import doctor
from servers.background import in_background
from servers.group import Group
from servers.polling import wait_for

from .scene import SKIP, reasons, run_lines

# For each key: its commands before the flush, those after it, and why it cannot be repaired.
WRITES = {
    "untouched": ("SET K 1", "PING", None),
    "counter": ("SET K 100 PXAT 4000000000000", "INCRBY K 7; DECRBY K 2", None),
    "doubled": ("SET K 5", "INCRBY K 5", None),
    "new": ("PING", "SET K 1; INCR K", None),
    "short-lived": ("SET K 100", "INCR K; EXPIRE K 5000", "overwritten"),
    "text": ("SET K a EX 5000", "APPEND K b; PEXPIREAT K 4000000000000", None),
    "recent": ("RPUSH K a b c", "LPUSH K d e f; LTRIM K 0 1", None),
    "stack": ("RPUSH K a", "RPUSH K b; RPOP K", None),
    "hash": ("HSET K balance 100", "HINCRBY K balance 5; HSET K note balance", None),
    "set": ("SADD K a", "SADD K b c; SREM K c", None),
    "scores": ("ZADD K 1 a", "ZINCRBY K 2 a; ZADD K NX 5 b; ZADD K 6 c", None),
    "journal": ("XADD K 1-1 f v; XGROUP CREATE K g 0", "XADD K 2-1 f w", None),
    "assigned": ("SET K 100", "SET K 7", "overwritten"),
    "deleted": ("SET K 100", "INCR K; DEL K", "overwritten"),
    "decimal": ("SET K 100.50", "INCRBYDECIMAL K -0.5", None),
    "decimal-field": ("HSET K f 100000000000000000000", "HINCRBYDECIMAL K f -3.001", None),
    "float": ("SET K 5", "INCRBYFLOAT K 5", "overwritten"),
    "float-field": ("HSET K f 100", "HINCRBY K f 1; HINCRBYFLOAT K f 0.5", "overwritten"),
    "score": ("ZADD K 100 a", "ZADD K GT 1 a", "overwritten"),
    "queue": ("RPUSH K a", "RPUSH K b; LPOP K", "overwritten"),
    "document": ("JSON.SET K $ [1]", "JSON.SET K $ []", "overwritten"),
    "word": ("SET K word", "INCR K", "failed"),
    "retyped": ("SET K 1", "HSET K f v", "failed"),
    "early": ("XADD K 5-1 f v", "XADD K 2-1 f v", "failed"),
    "copy": ("PING", "COPY counter K", "derived"),
    "retried": ("ONCE op 600000 INCRBY K 30", "ONCE op 600000 INCRBY K 30", "repeated-once"),
    "first-try": ("SET K 1", "ONCE other-op 600000 INCRBY K 30", None),
}


def test_only_the_flushed_database_returns_but_a_file_has_all(scene, client, files):
    third = scene.connect(db=3)
    client.rpush("payouts", "pay-1")
    run_lines(third, "SET report 1", "FLUSHDB")
    client.lpop("payouts")
    scene.predicted("--before-flush")
    assert (client.keys(), third.keys()) == ([], [b"report"])
    written = doctor.run("restore", scene.directory, "--before-flush", "--output", files / "all.rdb")
    assert "2 keys written" in written.stdout


def test_flushes_that_removed_nothing_are_passed_over(scene, client):
    run_lines(client, "SET a 1", "FLUSHDB", "SAVE", "FLUSHALL", "SET b 1", "FLUSHALL")
    failed = scene.restore("now", "--before-flush", "--pattern", "c", status=4)
    assert "no selected key was removed" in failed.stderr
    scene.predicted("--before-flush", "--pattern", "a")
    assert client.keys() == [b"a"]


def test_an_earlier_flush_is_named_with_the_flags_that_undo_both(scene, client):
    run_lines(client, "SET a 100", "FLUSHALL", "INCRBY a 5", "SET b 1", "FLUSHALL", "INCR a", "INCR b")
    for options in (SKIP, ["--before-flush"]):
        assert "a was removed by" in doctor.run("restore", scene.directory, "--into", scene.url, *options, status=4).stderr
    report = json.loads(scene.restore("now", *SKIP, "--dry-run", "--json").stdout)
    scene.predicted(*SKIP, *report["warnings"][0].split("`")[1].split())
    assert client.mget("a", "b") == [b"106", b"2"]


def test_an_earlier_flush_is_a_failure_until_its_keys_are_back(scene, client):
    run_lines(client, "MSET a 1 b 1", "FLUSHALL")
    client.pipeline().set("b", 2).flushall().execute()
    report = scene.predicted("--before-flush", status=1)
    assert re.search("^1 keys that the flush", report["missing"][0])
    scene.predicted("--before-flush", "--pattern", "a")
    client.flushall()
    scene.predicted("--before-flush")
    assert client.mget("a", "b") == [b"1", b"2"]


def test_a_key_that_has_outlived_its_old_ttl_is_named(scene, client):
    client.pipeline().psetex("a", 500, 100).psetex("b", 500, 100).flushall().incr("a").incr("b").psetex("timer", 600, 1).execute()
    wait_for(lambda: not client.exists("timer"), "the expiry")
    client.incr("b")
    assert reasons(scene.predicted(*SKIP, status=1)) == dict.fromkeys("ab", "outlived")


def test_each_key_is_as_without_the_flush_or_left_alone_and_named(scene, client):
    unflushed = scene.connect(db=1)
    for phase in (0, 1):
        client.flushdb()
        for key, writes in WRITES.items():
            lines = writes[phase].replace(" K", f" {key}").split("; ")
            run_lines(client, *lines)
            run_lines(unflushed, *([] if writes[2] else lines))
    conflicts = {key: writes[2] for key, writes in WRITES.items() if writes[2]} | {"op": "overwritten"}

    def contents(of, key):
        return of.execute_command("DEBUG", "DIGEST-VALUE", key), of.pexpiretime(key)

    want = {key: contents(client if key in conflicts else unflushed, key) for key in WRITES}
    for _ in range(2):
        assert reasons(scene.predicted(*SKIP, status=1)) == conflicts
        assert {key: contents(client, key) for key in WRITES} == want


def test_a_repair_needs_a_pattern_and_sees_once_records_outside_it(scene, client):
    run_lines(client, "ONCE op 600000 INCR acct:1", "SET acct:2 100", "SAVE")
    client.pipeline().incr("acct:2").flushall().incrby("acct:2", 4).execute()
    run_lines(client, "ONCE op 600000 INCR acct:1")
    assert "logout" in scene.restore("now", "--skip-flush", status=2).stderr
    report = scene.predicted("--skip-flush", "--pattern", "acct:*", status=1)
    assert reasons(report) == {"acct:1": "repeated-once"}
    assert "1 flushed ONCE records are not selected" in report["warnings"][-1]
    assert client.mget("acct:1", "acct:2") == [b"1", b"105"]
    client.swapdb(0, 1)
    assert "swaps a flushed database" in scene.restore("now", *SKIP, status=4).stderr


def test_a_repair_needs_transactions(scene, client):
    run_lines(client, "ACL SETUSER narrow on nopass ~* +@all -multi", "SET a 100", "FLUSHALL", "INCR a")
    assert "NOPERM" in scene.restore("now", *SKIP, "--user", "narrow", status=4).stdout
    assert client.get("a") == b"1"


def test_a_write_that_the_log_lacks_is_not_overwritten(scene, client, files):
    backup = files / "backup"
    run_lines(client, "MSET a 100 b 100 c 100", "FLUSHALL", "INCR a", "INCR c")
    doctor.run("backup", scene.directory, "--to", backup)
    run_lines(client, "INCR a", "INCR b")
    scene.directory = backup
    assert reasons(scene.predicted(*SKIP, status=1)) == dict.fromkeys("ab", "changed-meanwhile")
    assert client.mget("a", "b", "c") == [b"2", b"1", b"101"]


def test_no_increment_is_lost_or_doubled_during_a_repair(scene, client):
    names = [f"acct:{number}" for number in range(20)]
    client.mset(dict.fromkeys(names, 1_000_000))
    client.flushall()

    def increment(stop):
        count = 0
        while not stop.wait(0.001):
            client.incr(names[count % len(names)])
            count += 1
        return count

    with in_background(increment) as writing:
        wait_for(lambda: client.dbsize() == len(names), "all keys")
        scene.restore("now", *SKIP, status=(0, 1))
    scene.predicted(*SKIP)
    assert sum(map(int, client.mget(names))) == 20_000_000 + writing.result()


def test_a_deleted_stream_is_repaired_soon_after_the_import_of_a_cluster(scene, client, server, tmp_path):
    client.xadd("journal", {"n": 1}, id=1)
    client.save()
    source = shutil.copy(scene.directory / "dump.rdb", tmp_path / "source.rdb")
    with Group(server, range(1), ("--import", str(source))) as group:
        node = group.leader()
        wait_for(lambda: node.call("XLEN", "journal") == 1, "the import")
        node.call("DEL", "journal")
        node.call("XADD", "journal", 2, "n", 2)
        doctor.run("restore", node.directory, "--skip-flush", "--pattern", "journal", "--into", f"redis://{node.address}")
        assert [entry[0] for entry in node.call("XRANGE", "journal", "-", "+")] == ["1-0", "2-0"]
