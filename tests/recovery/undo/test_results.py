"""What a restore finds besides its own keys: newer keys, ONCE records, doubtful transactions, indexes and shards."""

import functools
import json
import re

import pytest
from recovery import doctor
from servers.interceptor import intercepting

from .scene import SKIP, mark_time, reasons, run_lines

# Ways to record that a transfer has been received.
GUARDS = ["SADD K 7", "HSETNX K 7 1", "HSETEX K EX 5000 FIELDS 1 7 1", "SET K:7 1 NX", "ZADD K NX 1 7", "SETBIT K 7 1", "BF.ADD K 7"]
GUARDS += ["XADD K 7-0 f v"]


def pipe(scene, *lines):
    """Sends the commands in one write, so that they tend to share a log entry."""
    pipeline = scene.connect().pipeline(transaction=False)
    # A queued command has another reply than its callback expects.
    pipeline.response_callbacks.clear()
    run_lines(pipeline, *lines)
    pipeline.execute()


def test_newer_keys_are_named_and_deleted_on_request(scene, client):
    other = scene.connect(db=2)
    transfer = ("MULTI", "ONCE transfer 600000", "DECRBY acct:a 30", "INCRBY acct:b 30", "EXEC")
    client.set("acct:a", 100)
    then = ("--to-time", mark_time())
    pipe(scene, *transfer, "ONCE unrelated 600000 INCR visits", "CHANGES CREATE feed PREFIX acct:")
    other.rpush("list", 1)
    newer = ["acct:b", "transfer", "unrelated", "visits", "list"]
    assert reasons(scene.predicted(*then, "--replace")) == {"acct:a": "replaced"} | dict.fromkeys(newer, "created-since")
    assert reasons(scene.predicted(*then, "--replace", "--type", "list", "--db", 2, status=1)) == {"list": "created-since"}
    assert reasons(scene.predicted(*then, "--exact", "--pattern", "acct:*", status=1)) == {"acct:b": "deleted", "transfer": "undone-once"}
    assert reasons(scene.predicted(*then, "--exact")) == dict.fromkeys(newer[1:], "deleted")
    assert (sorted(client.keys()), other.keys()) == ([b"acct:a", b"feed"], [])
    pipe(scene, *transfer)
    assert client.mget("acct:a", "acct:b") == [b"70", b"30"]


def test_exact_fails_if_a_restored_key_changes_before_the_end(scene, client):
    run_lines(client, "MSET changed 100 deleted 100 same 100", "SET ttl 100 EX 5000", "SETRANGE large 3000000 x")
    moment = mark_time()
    client.set("surplus", 1)
    writes = ["INCR changed", "DEL deleted", "PERSIST ttl", "SETRANGE large 0 y"]

    def write_once(request):
        # The doctor deletes keys once it has written all others.
        while b"UNLINK" in request and writes:
            run_lines(client, writes.pop(0))

    with intercepting(scene.server.port, write_once) as url:
        report = json.loads(scene.restore(moment, "--exact", "--json", url=url, status=1).stdout)
    written = dict.fromkeys(["changed", "deleted", "ttl", "large"], "written-meanwhile")
    assert reasons(report) == written | {"surplus": "deleted"}
    scene.restore(moment, "--exact")
    assert client.mget("changed", "deleted") == [b"100", b"100"]


def test_exact_keeps_to_its_database_and_needs_scan(scene, client):
    other = scene.connect(db=5)
    run_lines(client, "ACL SETUSER blind on nopass ~* +@all -scan", "SET a 1")
    moment = mark_time()
    run_lines(client, "MSET a 2 b 2")
    other.set("c", 3)
    assert "NOPERM" in scene.restore(moment, "--exact", "--user", "blind", status=4).stdout
    scene.restore(moment, "--exact", "--db", 0, url=f"{scene.url}/5")
    assert (client.mget("a", "b"), other.keys()) == ([b"2", b"2"], [b"a"])
    assert "cannot list the keys" in scene.restore(moment, "--replace", "--user", "blind").stdout


def test_exact_sees_every_partition_of_a_large_state(scene, client, files):
    client.eval("for n = 1, 30 do redis.call('SETRANGE', 'old' .. n, 500000, 'x') end", 0)
    moment = mark_time()
    client.mset({f"{number:01000}": 1 for number in range(1500)})
    done = scene.restore(moment, "--exact", "--memory", "16M", TMPDIR=str(files))
    assert re.search("(?s)partitions.*1500 keys that were created since were deleted", done.stdout)
    assert (client.dbsize(), len(client.keys("old*"))) == (30, 30)


def test_other_shards_are_named_and_left_alone(scene, start_deployment):
    deployment = start_deployment(2, size=1)
    one, two = deployment.nodes
    two.call("SET", "scratch", 1)
    two.call("DEL", "scratch")
    alone = mark_time()
    deployment.add(deployment.groups[1:], "NOREBALANCE")
    deployment.move_slot("theirs", 2)
    moment = mark_time()
    one.call("SET", "mine", 1)
    two.call("SET", "theirs", 1)
    scene.directory, scene.url = two.directory, f"redis://{two.address}"
    assert "had not joined" in scene.restore(alone, "--exact", status=4).stdout
    scene.directory = one.directory
    one.call("FLUSHALL")
    assert "the keys of shard 2 are not restored" in scene.restore("now", "--before-flush").stdout
    assert reasons(scene.predicted("--to-time", moment, "--exact")) == {"mine": "deleted"}
    assert two.call("KEYS", "*") == ["theirs"]
    assert "the keys of shard 2 are not restored" in scene.restore(moment, "--pattern", "theirs", status=1).stdout


@pytest.mark.parametrize("first_command", ["PING", "SHARD INIT"])
def test_exact_deletes_only_in_slots_that_its_source_owned(scene, start_deployment, first_command):
    deployment = start_deployment(2, size=1)
    one, two = deployment.nodes
    deployment.set_mode("strict")
    two.call(*first_command.split())
    two.call("SET", "scratch", 1)
    one.call("SET", "theirs", 1)
    alone = mark_time()
    two.call("DEL", "scratch")
    deployment.add(deployment.groups[1:], "NOREBALANCE")
    joined = mark_time()
    deployment.move_slot("theirs", 2)
    two.call("SET", "{theirs}new", 1)
    scene.directory, scene.url = two.directory, f"redis://{one.address}"
    selections = [(), ("--slots", "0-16383"), ("--pattern", "*theirs*")]

    def check_that_nothing_is_deleted():
        for selection in selections:
            said = scene.restore(alone, "--exact", *selection, status=4).stdout
            assert "had not joined" in said and "nothing was changed" in said and "command again" not in said
            assert "shard 1 are not restored" in scene.restore(joined, "--exact", *selection, status=1).stdout
        done = scene.restore(alone, "--replace", "--pattern", "*theirs*", "--allow-other-database", status=1)
        assert "had not joined" in done.stderr and "--exact deletes" not in done.stdout
        assert deployment.call_by_key("EXISTS", "theirs", "{theirs}new") == 2

    check_that_nothing_is_deleted()
    deployment.shard("REMOVE", 2)
    deployment.await_plans()
    check_that_nothing_is_deleted()
    scene.directory = one.directory
    assert reasons(scene.predicted("--to-time", alone, "--exact")) == {"{theirs}new": "deleted"}


def test_exact_keeps_the_change_stream_of_a_removed_shard(scene, start_deployment):
    deployment = start_deployment(2, size=1)
    one, two = deployment.nodes
    deployment.set_mode("strict")
    one.call("CHANGES", "CREATE", "feed", "PREFIX", "theirs")
    moment = mark_time()
    deployment.add(deployment.groups[1:], "NOREBALANCE")
    deployment.move_slot("theirs", 2)
    two.call("SET", "theirs", 1)
    [stream] = two.call("KEYS", "feed*")
    deployment.shard("REMOVE", 2)
    deployment.await_plans()
    one.call("XADD", "feed:{app}", "*", "op", "put")
    one.call("SET", "feed:{text}", 1)
    scene.directory, scene.url = one.directory, f"redis://{one.address}"
    report = scene.predicted("--to-time", moment, "--exact", status=1)
    assert reasons(report) == dict.fromkeys(["theirs", "feed:{app}", "feed:{text}"], "deleted")
    assert f"NOT DONE: {stream} (db 0) is not deleted" in scene.restore(moment, "--exact", status=1).stderr
    assert one.call("XLEN", stream) == 1


def test_the_advice_for_another_shard_names_the_same_moment(scene, start_deployment):
    deployment = start_deployment(2, size=1)
    one, two = deployment.nodes
    deployment.add(deployment.groups[1:], "NOREBALANCE")
    deployment.move_slot("theirs", 2)
    one.call("SET", "mine", 1)
    mark_time()
    two.call("SET", "theirs", 2)
    mark_time()
    one.call("SET", "mine", "wrong")
    two.call("SET", "theirs", "wrong")
    changes = doctor.run("history", one.directory, "mine").stdout
    index = int(re.search(r"(?m)^(\d+) .* wrong$", changes)[1]) - 1
    options = ("--exact", "--into", f"redis://{one.address}")
    said = doctor.run("restore", one.directory, "--to-index", index, *options).stdout
    doctor.run("restore", two.directory, "--to-time", re.search(r"own indexes; use --to-time (\S+),", said)[1], *options)
    assert (one.call("GET", "mine"), two.call("GET", "theirs")) == ("1", "2")


def test_a_source_of_another_database_destroys_keys_only_on_request(scene, client):
    client.set("acct:test", 1)
    staging, production = scene.directory, scene.start()
    restore = functools.partial(doctor.run, "restore", staging, "--into", scene.url)
    assert "WARNING" not in restore("--exact").stdout
    production.set("acct:ann", 100)
    assert "1 of the server's keys would be" in restore("--exact", status=4).stdout
    production.set("acct:test", 3)
    mark_time()
    for options in ["--replace"], ["--exact"], ["--exact", "--dry-run"]:
        assert re.search("(?s)ANOTHER DATABASE.*nothing was changed", restore(*options, status=4).stdout)
    assert production.mget("acct:test", "acct:ann") == [b"3", b"100"]
    before = re.search(r"ANOTHER DATABASE.* --exact --to-time (\S+)", restore("--exact", "--allow-other-database").stdout)[1]
    assert production.mget("acct:test", "acct:ann") == [b"1", None]
    assert "WARNING" not in scene.restore(before, "--exact").stdout
    assert production.mget("acct:test", "acct:ann") == [b"3", b"100"]


def test_a_source_of_another_database_adds_keys_only_to_a_new_server_or_on_request(scene, client):
    client.mset({"a": 1, "b": 2})
    staging, production = scene.directory, scene.start()
    restore = functools.partial(doctor.run, "restore", staging, "--into", scene.url)
    # A restore into a new server can go on.
    restore("--pattern", "a")
    restore()
    for lines in ["DEL a", "SET own 1"], ["FLUSHALL"], ["SAVE"]:
        run_lines(production, *lines)
        said = restore(status=4).stdout
        assert re.search("(?s)REFUSED: .*ANOTHER DATABASE.*nothing was changed", said) and "STOPPED" not in said
        assert not production.exists("a")
    restore("--allow-other-database")
    assert production.mget("a", "b") == [b"1", b"2"]


def test_the_time_of_the_last_write_undoes_nothing_and_the_advice_does(scene, client):
    run_lines(client, "SET other 1", "SET d 1", "DEL d")
    last = doctor.history(scene.directory, "d")[-1]
    for moment in ["--to-time", last["time_ms"]], ["--to-time", mark_time()], ["--to-index", last["index"]], []:
        why = scene.predicted(*moment, status=4)["into"]["stopped"]
        assert "undoes NO mistake" in why
    scene.predicted(*why.split("`")[1].split())
    assert client.get("d") == b"1"


@pytest.mark.parametrize("way", [("--before-flush",), SKIP])
def test_flushed_keys_that_the_url_excludes_are_left_undone(scene, client, way):
    run_lines(scene.connect(db=2), "SET two 2")
    run_lines(client, "SET zero 0", "FLUSHALL")
    restore = functools.partial(doctor.run, "restore", scene.directory, *way, "--into", f"{scene.url}/0")
    assert "NOT DONE: 1 keys are in other databases" in restore(status=1).stderr
    restore("--db", 0)
    assert (client.keys(), scene.connect(db=2).keys()) == ([b"zero"], [])


def test_a_restore_that_undoes_nothing_fails(scene, client, files):
    client.set("a", 100)
    moment = mark_time()
    client.set("a", 0)
    for options in [], ["--replace"], ["--exact"]:
        assert "undoes NO mistake" in scene.predicted(*options, status=4)["into"]["stopped"]
    assert "1 of them DIFFER" in scene.restore(moment, status=1).stdout
    assert "names another database" in scene.restore(moment, url=f"{scene.url}/5", status=1).stdout
    for target in ["--into", scene.url], ["--exact", "--into", scene.url], ["--output", files / "none.rdb"]:
        done = doctor.run("restore", scene.directory, "--to-time", moment, "--pattern", "typo", *target, status=1)
        assert "NOT DONE: no key" in done.stderr
    doctor.run("restore", scene.directory, "--db", 0, "--into", f"{scene.url}/5")
    for options in ["--replace"], ["--replace"], []:
        scene.restore(moment, *options)
    assert client.get("a") == b"100"


def test_a_flushed_change_stream_is_saved_to_a_file(scene, client, files):
    run_lines(client, "CHANGES CREATE feed PREFIX acct:", "SET acct:a 100", "FLUSHALL")
    assert "--output FILE saves" in scene.restore("now", "--skip-flush", "--pattern", "feed", status=4).stderr
    doctor.run("restore", scene.directory, "--before-flush", "--pattern", "feed", "--output", files / "feed.rdb")
    assert "acct:a" in doctor.run("inspect", files / "feed.rdb", "--key", "feed").stdout
    mark_time()
    client.flushall()
    last_flush = ("--before-flush", "--flush-lookback", "0s")
    assert "look for an earlier one" in doctor.run("restore", scene.directory, *last_flush, status=4).stderr


def test_a_repeated_transaction_is_in_doubt_but_not_its_neighbors(scene, client):

    def transfers(transfer: str, payee: str) -> list[str]:
        guards = [guard.replace("7", transfer).replace(" K", f" seen{n}") for n, guard in enumerate(GUARDS)]
        return [line for n, guard in enumerate(guards) for line in ("MULTI", f"INCRBY acct:{payee}{n} 30", guard, "EXEC")]

    twice, again, once = ([f"acct:{payee}{n}" for n in range(len(GUARDS))] for payee in ("twice", "again", "once"))
    client.mset(dict.fromkeys(twice + again + once, 100))
    pipe(scene, *transfers("7", "twice"), "FLUSHALL")
    first_flush = ("--to-time", mark_time())
    pipe(scene, *transfers("7", "twice"), *transfers("8", "once"), *transfers("9", "again"), "FLUSHALL", *transfers("9", "again"))
    for _ in range(2):
        report = scene.predicted(*first_flush, "--skip-flush", "--pattern", "acct:*", status=1)
        assert reasons(report) == dict.fromkeys(twice + again, "in-doubt")
        assert (set(client.mget(once)), set(client.mget(again))) == ({b"130"}, {b"30"})
    scene.predicted(*first_flush, "--skip-flush", "--pattern", "acct:twice*", "--accept-doubt")
    assert set(client.mget(twice)) == {b"160"}


def test_new_keys_and_every_job_of_a_queue_can_be_in_doubt(scene, client):
    run_lines(client, 'JSON.SET seen $ {"old":1}', "RPUSH jobs 1", "MSET a 1 b 1 c 1", "FLUSHALL", "JSON.SET seen $ {}")
    pipe(scene, "RPUSH jobs 2 3")
    for guard, key in [("JSON.SET seen $.old 1 NX", "new"), ("LPOP jobs", "a"), ("LPOP jobs", "b"), ("JSON.SET seen $.x 1 NX", "c")]:
        pipe(scene, "MULTI", guard, f"INCR {key}", "EXEC")
    named = dict.fromkeys(["new", "a", "b"], "in-doubt") | dict.fromkeys(["seen", "jobs"], "overwritten")
    assert reasons(scene.predicted(*SKIP, status=1)) == named


def test_indexes_return_and_unread_changes_are_named(scene, client):
    run_lines(client, "FT.CREATE logins PREFIX 1 login: SCHEMA user TAG", "CHANGES CREATE audit PREFIX login:", "HSET login:a user ann")
    for options in (["--before-flush"], SKIP):
        run_lines(client, "XGROUP CREATE audit warehouse 0", "XGROUP CREATE audit done $", "FLUSHALL")
        report = scene.predicted(*options, status=1)
        assert report["into"]["indexes"] == ["logins"]
        assert re.search("change stream audit .*: warehouse$", report["warnings"][-1])
        assert client.ft("logins").search("@user:{ann}").total == 1
        report = scene.predicted("--before-flush", "--pattern", "login:*")
        assert report["into"]["indexes"] == []
        assert "change stream audit" in report["warnings"][-1]


def test_decimal_balances_are_repaired(scene, client):
    run_lines(client, "SET a 100.50", "HSET h f 0.001", "FLUSHALL", "INCRBYDECIMAL a -0.5", "HINCRBYDECIMAL h f 100000000000000000000")
    for _ in range(2):
        scene.predicted(*SKIP)
        assert (client.get("a"), client.hget("h", "f")) == (b"100.00", b"100000000000000000000.001")
