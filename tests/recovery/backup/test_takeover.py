"""HOLDFAST RESTORE, and a recovered database that takes its backup location over."""

import json
import re
import shutil
import time
import urllib.request
import zlib
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import Client

from .restoring import ask, await_restore_advice, may_have_restored, restore, send, waiting_cluster
from .scene import KEY_FILE, Node
from .seaweedfs import next_port
from .shards import Shards, bootstrap


def restored_digest(scene, location, *options, status=0):
    return re.search(r'"digest": "(\w+)"', scene.run("restore", location, "--json", *options, status=status))[1]


def database(scene, name, balance):
    node = Node(scene, name, []).launch().wait_until_serving()
    node.client.set("balance", balance)
    return node


def error_of(client, *words):
    try:
        return f"no error, but {client.execute_command(*words)}"
    except redis.ResponseError as error:
        return str(error)


def read(scene, name):
    return scene.s3.request("GET", scene.prefix + name).decode()


def test_one_command_restores_a_cluster_and_takes_its_backup_over(scene):
    scene.encrypt()
    old = database(scene, "old", 100)
    scene.backup(old, "--keep", "30d")
    early = scene.latest(scene.url)
    old.client.set("balance", 150)
    old.client.execute_command("ACL", "SETUSER", "default", ">restored")
    scene.backup(old)
    digests = [restored_digest(scene, scene.url, "--to-time", early), restored_digest(scene, scene.url)]
    assert "has its data already" in error_of(old.client, "HOLDFAST", "RESTORE")

    def deprive(nodes):
        nodes[0].environment = {name: value for name, value in scene.environment.items() if name != KEY_FILE}

    nodes = waiting_cluster(scene, "new", deprive)
    uploader = scene.spawn(["backup", "new2", "--to", scene.url, "--follow", "--interval", "100ms"], "uploader.log")
    scene.wait_for_line("uploader.log", "has not finished its import")
    assert "this backup is encrypted" in restore(nodes[0], "TAKEOVER")
    assert "--to-time" in restore(nodes[1], "TIME", "noon", "TAKEOVER")
    assert "syntax error" in restore(nodes[1], "TAKE")
    await_restore_advice(nodes[2])
    old.client.set("balance", 150)
    scene.backup(old)
    while_waiting = scene.latest(scene.url)

    # The restored password ends the login of a client that has sent one, but only after the reply.
    with Client(nodes[2].port, timeout=WAIT_SECONDS_MAX) as client:
        client("AUTH", "default", "any")
        reply = wait_for(lambda: "has no quorum" not in (it := send(client, "HOLDFAST", "RESTORE", "TAKEOVER")) and it, "an answer", tolerated=())
        assert may_have_restored(reply), reply
    client = wait_for(lambda: (it := nodes[2].redis_py(password="restored")).get("balance") == "150" and it, "the data", tolerated=redis.RedisError)
    assert "has its data already" in error_of(client, "HOLDFAST", "RESTORE", "TIME", early, "TAKEOVER")
    client.set("balance", 200)
    wait_for(lambda: "balance 200" in scene.run("history", scene.url, "balance"), "the new backup")
    scene.stop(uploader)
    assert json.loads(read(scene, "generations/2/holdfast-manifest").splitlines()[0])["keep_ms"] == 30 * 86_400_000, "--keep is forgotten"
    assert re.search(r"log-id (\w+)", read(scene, "holdfast-backup"))[1] in re.search("continues .*", read(scene, "generations/2/holdfast-backup"))[0]

    found = [restored_digest(scene, scene.url, "--to-time", early), restored_digest(scene, f"{scene.url}/generations/1")]
    assert found == digests, "the earlier backup has changed"
    assert restored_digest(scene, scene.url, "--to-time", while_waiting) == digests[1], "a time before the restore has another state"
    assert "generations/1" in scene.run("check", scene.url)
    assert "restores 1 keys" in scene.run("trial", scene.url)
    old.stop()
    for flags in [], ["--follow"], ["--take-over"]:
        assert "has taken this backup over" in scene.run("backup", old.name, "--to", scene.url, *flags, status=4)


def test_a_copy_for_tests_leaves_the_backup_alone(scene):
    old = database(scene, "old", 100)
    scene.backup(old)
    early = scene.latest(scene.url)
    # With this interval, the uploader gets 20 s to answer.
    scene.follow(old, "--interval", "1500ms")
    wait_for(lambda: '"follow_ms":1500' in read(scene, "holdfast-manifest"), "the interval in the manifest")
    nodes = waiting_cluster(scene, "copy")
    with ThreadPoolExecutor() as pool:
        refusal = pool.submit(restore, nodes[2], "TAKEOVER")
        wait_for(lambda: old.client.incr("balance") and refusal.done(), "the refusal")
        assert "an uploader of the old database is alive" in refusal.result()
        replies = list(pool.map(lambda node: restore(node, "TIME", early), nodes[:2]))
    assert any(map(may_have_restored, replies)) and any("has its data already" in it for it in replies), f"{replies}"
    assert nodes[2].wait_until_serving().client.get("balance") == b"100", "the copy has another state"
    assert "another cluster" in scene.run("backup", "copy1", "--to", scene.url, status=4)
    old.client.set("balance", "last")
    wait_for(lambda: "balance last" in scene.run("history", scene.url, "balance"), "the old backup goes on")


def test_a_living_database_takes_its_location_back(scene):
    production = database(scene, "production", "real")
    scene.backup(production, "--keep", "30d")
    staging = database(scene, "staging", "made-up")
    scene.run("backup", "staging", "--to", scene.url, "--take-over")
    uploader = scene.follow(staging, "--interval", "100ms")
    assert "run --take-over while this node is running" in scene.run("backup", "production", "--to", scene.url, status=4)
    assert "is alive" in scene.run("backup", "production", "--to", scene.url, "--take-over", status=4)
    scene.stop(uploader)
    production.client.set("balance", "still real")
    for reply in "had lost the location", "already belongs":
        assert reply in scene.run("backup", "production", "--to", scene.url, "--take-over")
        scene.backup(production)
    scene.expect_backup_equals(production)
    assert json.loads(read(scene, "generations/3/holdfast-manifest").splitlines()[0])["keep_ms"] == 30 * 86_400_000, "--keep is forgotten"
    assert "has taken this backup over" in scene.run("backup", "staging", "--to", scene.url, status=4)


def edit_manifest(folder, **fields):
    path = folder / "holdfast-manifest"
    body = json.dumps(json.loads(path.read_text().splitlines()[0]) | fields) + "\n"
    path.write_text(f"{body}crc32 {zlib.crc32(body.encode()):08x}\n")


def test_an_interrupted_takeover_loses_nothing_and_the_earlier_backups_expire(scene):
    store = scene.directory / "store"
    first = database(scene, "first", "first")
    scene.run("backup", "first", "--to", "store")
    end = scene.latest("store")
    second, third = (database(scene, name, name) for name in ("second", "third"))
    digest = restored_digest(scene, "store")
    # What a crash leaves after the claim, and just before the new generation's root object.
    edit_manifest(store, claim="0123")
    scene.run("backup", "first", "--to", "store")
    scene.run("backup", "second", "--to", "store", "--take-over")
    (store / "generations/2/holdfast-backup").unlink()
    assert restored_digest(scene, "store") == digest, "the backup is lost"
    assert "has taken this backup over" in scene.run("backup", "first", "--to", "store", status=4)
    assert "now belongs" in scene.run("backup", "second", "--to", "store", "--take-over")
    said = scene.run("backup", "second", "--to", "store", "--take-over")
    assert re.search(r"already belongs to this database \([0-9a-f]{32}, in second\), so nothing was changed", said), said
    assert "WARNING: another database has taken" in scene.run("restore", "store", status=1)

    scene.run("backup", "second", "--to", "store")
    said = scene.run("restore", "store", "--to-time", end, "--replace", "--allow-other-database", "--dry-run", "--into", f"redis://{third.address}")
    assert "that time is in store/generations/1" in said and "history store/generations/1 " in said, said
    assert restored_digest(scene, "store") != digest, "the earlier backup counts as the newest"
    edit_manifest(store / "generations/2", is_catching_up=True)
    assert restored_digest(scene, "store", status=1) == digest, "an unfinished first upload counts as the newest"

    scene.run("backup", "third", "--to", "store", "--take-over")
    scene.run("backup", "third", "--to", "store")
    chunk = next(store.glob("log/*"))
    chunk.write_bytes(b"damage")
    assert chunk.name in scene.run("check", "store", status=1)
    time.sleep(0.3)
    third.client.set("balance", "later")
    scene.run("backup", "third", "--to", "store", "--keep", "200ms")
    left = {str(it.relative_to(store)) for it in store.rglob("*") if it.is_file() and "generations/3" not in str(it)}
    assert left == {"holdfast-backup", "generations/2/holdfast-backup"}, f"{left} have not expired"
    assert "store is intact" in scene.run("check", "store")
    for node in first, second:
        assert "has taken this backup over" in scene.run("backup", node.name, "--to", "store", status=4)
    (store / "holdfast-backup").unlink()
    empty = Node(scene, "empty", ["--holdfast-backup-location", "store"]).launch()
    assert empty.process.wait(WAIT_SECONDS_MAX) == 1, "a location without its first root object counts as empty"


def test_a_superseded_backup_is_restored_only_with_a_time(scene):
    scene.backup(database(scene, "old", 100))
    end = scene.latest(scene.url)
    scene.run("backup", database(scene, "recovered", 150).name, "--to", scene.url, "--take-over")
    node = waiting_cluster(scene, "new")[0]
    assert re.search("this node is in cluster .* send HOLDFAST RESTORE", ask(node, "RAFT", "INIT"))
    assert "another database has taken this location over" in restore(node)
    assert may_have_restored(reply := restore(node, "TIME", end)), reply
    assert node.wait_until_serving().client.get("balance") == b"100", "the cluster has another state"


@pytest.mark.parametrize(("in_file", "in_force"), [("one", "two"), ("three", "three")])
def test_a_restore_revives_no_password_that_its_cluster_had_replaced(scene, in_file, in_force):
    def start(name, *options):
        nodes = [Node(scene, f"{name}{number}", options) for number in (1, 2, 3)]
        for node in nodes:
            node.join(nodes)
            node.launch()
        return nodes

    def insist(node, password, *words):
        with node.redis_py(password=password) as client:
            return wait_for(lambda: client.execute_command(*words), words[0], tolerated=redis.RedisError)

    def expect_only_one_password(node):
        assert insist(node, in_force, "GET", "balance") == "100"
        for password in {"one", "two", "three"} - {in_force}:
            with pytest.raises(redis.AuthenticationError), node.redis_py(password=password) as client:
                client.ping()

    old = start("old", "--requirepass", "one")
    insist(old[0], "one", "SET", "balance", 1)
    insist(old[0], "one", "CONFIG", "SET", "requirepass", "two")
    insist(old[0], "two", "SET", "balance", 100)
    wait_for(lambda: "balance 100" in scene.run("history", "old1", "balance"), "the commit on this node's disk")
    scene.run("backup", "old1", "--to", "off")
    for node in old:
        node.kill()
    new = start("new", "--requirepass", in_file, "--import", "off")
    for node in new:
        expect_only_one_password(node)
    new[0].kill()
    expect_only_one_password(new[0].launch())


def test_a_restore_ends_the_logins_with_a_password_that_its_cluster_had_replaced(scene, stack):
    old = Node(scene, "old", ["--requirepass", "one"]).launch()
    with old.redis_py(password="one") as client:
        wait_for(lambda: client.set("balance", 1), "a write", tolerated=redis.RedisError)
        client.config_set("requirepass", "two")
        client.set("balance", 100)
    wait_for(lambda: "balance 100" in scene.run("history", "old", "balance"), "the commit on the disk")
    scene.run("backup", "old", "--to", scene.url)
    nodes = [Node(scene, f"new{number}", ["--holdfast-backup-location", scene.url, "--requirepass", "one"]) for number in (1, 2, 3)]
    for node in nodes:
        node.join(nodes)
        node.launch()

    def ask_on(connection, *words):
        connection.send_command(*words)
        try:
            return connection.read_response()
        except (redis.ResponseError, redis.BusyLoadingError) as error:
            return str(error)

    def log_in(node):
        connection = redis.Connection(port=node.port, password="one", decode_responses=True, lib_name=None, lib_version=None)
        stack.callback(connection.disconnect)
        wait_for(lambda: "HOLDFAST RESTORE" in ask_on(connection, "GET", "balance"), "the advice", tolerated=redis.RedisError)
        # redis-py closes its connection at each LOADING.
        connection.connect()
        return connection

    held, restorer = [log_in(node) for node in nodes], log_in(nodes[0])
    reply = wait_for(lambda: "has no quorum" not in (it := ask_on(restorer, "HOLDFAST", "RESTORE")) and it, "an answer", tolerated=())
    assert may_have_restored(reply), reply
    for node, connection in zip(nodes, held, strict=True):
        with node.redis_py(password="two") as current:
            wait_for(lambda current=current: current.get("balance") == "100", "the data", tolerated=redis.RedisError)
        with pytest.raises(redis.ConnectionError, match="closed|reset"):
            ask_on(connection, "GET", "balance")


def test_a_time_before_the_first_write_is_refused_and_a_restore_reports_its_state(scene):
    old = Node(scene, "old", []).launch().wait_until_serving()
    old.client.execute_command("ACL", "SETUSER", "clerk")
    scene.backup(old)
    moments = [scene.latest(scene.url)]
    for words in ("SET", "balance", 100), ("DEL", "balance"), ("SET", "later", 1):
        old.call(*words)
        scene.backup(old)
        moments.append(scene.latest(scene.url))
    too_early, full, emptied, _ = moments

    single = Node(scene, "single", ["--import", scene.url, "--import-time", too_early]).launch()
    assert single.process.wait(WAIT_SECONDS_MAX) == 1, "a single node has restored nothing"
    empty = Node(scene, "empty", ["--import", scene.url, "--import-time", emptied]).launch().wait_until_serving()
    assert (empty.info()["restore_moment"], empty.info()["restore_keys"]) == (emptied, "0")

    node = Node(scene, "new", ["--holdfast-backup-location", scene.url])
    node.join([node])
    bootstrap(node)
    await_restore_advice(node)
    assert "before the first write" in restore(node, "TIME", too_early, "TAKEOVER")
    assert full[:19] in (refusal := restore(node, "TIME", full.removesuffix("Z"), "TAKEOVER"))
    assert "has no offset" in refusal
    assert "generations/2" not in scene.run("check", scene.url), "a refused restore has taken the location over"
    assert restore(node, "TIME", full) == "OK"
    assert (node.info()["restore_moment"], node.info()["restore_keys"]) == (full, "1")
    node.await_log("the restore is complete")


def test_a_restored_or_forced_database_reports_that_it_is_not_backed_up(scene):
    scene.backup(database(scene, "old", 100))
    port = next_port()
    node = Node(scene, "new", ["--holdfast-backup-location", scene.url, "--http-port", str(port)])
    node.join([node])
    bootstrap(node)
    await_restore_advice(node)
    assert restore(node) == "OK"

    def await_due(value):
        wait_for(lambda: node.info().get("backup_takeover_due") == value, f"backup_takeover_due:{value}")
        line = f"\nholdfast_backup_takeover_due {value}\n".encode()
        wait_for(lambda: line in urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read(), "the metric")

    await_due("1")
    node.await_log("ALARM: this database is not backed up")
    scene.run("backup", node.name, "--to", scene.url, "--take-over")
    await_due("0")
    scene.backup(node)
    node.stop()
    node.extra += ("--force-new-cluster",)
    node.launch().wait_until_serving()
    await_due("1")


def test_an_uploader_with_another_location_fails_a_check_for_production(scene):
    port, location = next_port(), scene.directory / "offsite"
    node = Node(scene, "node", ["--holdfast-backup-location", str(location), "--http-port", str(port)])
    node.launch().wait_until_serving().client.set("balance", 100)

    def await_check(value):
        line = f'\nholdfast_production_check_failing{{check="backup-location"}} {value}\n'.encode()
        wait_for(lambda: line in urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read(), f"the value {value}")

    await_check(0)
    # The second typo leaves an old backup in the location.
    for target, value in (("ofsite", 1), (location, 0), ("ofsite", 1), ("./offsite/", 0)):
        uploader = scene.spawn(["backup", node.name, "--to", target, "--follow"], "uploader.log")
        await_check(value)
        scene.stop(uploader)


def test_a_state_inside_an_interrupted_import_is_not_restored(scene):
    (scene.directory / "new.aof").write_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n")
    node = scene.node("--holdfast-files-dir", str(scene.directory))
    node.client.set("balance", 100)
    # In one write, so that the pause holds the import back after its flush.
    commands = node.client.pipeline(transaction=False)
    commands.execute_command("HOLDFAST", "IMPORT", "new.aof", "FLUSH").execute_command("CLIENT", "PAUSE", 600_000, "WRITE").execute()
    wait_for(lambda: node.call("DBSIZE") == 0, "the flush")
    scene.backup(node)
    for _ in "from the log", "from a snapshot":
        for source in node.name, scene.url:
            assert "only a part of its data" in scene.run("restore", source, status=4)
        node.call("SAVE")
    assert "1 keys written" in scene.run("restore", node.name, "--before-flush", "--output", "before.rdb")


def test_a_refused_restore_of_a_shard_takes_nothing_over(scene):
    shard = Shards(scene).nodes[1]

    def has_slot():
        scene.backup(shard)
        return "a 1" in scene.run("history", scene.url, "a", status=(0, 1))

    wait_for(lambda: shard.call("SET", "a", 1), "a write")
    wait_for(has_slot, "the backup")

    def as_shard(nodes):
        nodes[0].extra += ("--holdfast-import-as-shard", "yes")

    node = waiting_cluster(scene, "new", as_shard)[0]
    assert "still has a node at" in restore(node, "TAKEOVER")
    shard.kill()
    assert "lost-shard.md" in restore(node, "TAKEOVER")
    assert f"holdfast-backup {2 if KEY_FILE in scene.environment else 1}" in read(scene, "holdfast-backup")


def test_a_node_that_has_lost_writes_takes_its_own_backup_over(scene):
    node = database(scene, "node", 100)
    node.stop()
    shutil.copytree(node.directory, scene.directory / "older")
    node.launch().wait_until_serving().client.set("balance", 150)
    scene.backup(node)
    node.kill()
    assert "only behind" in scene.run("backup", "older", "--to", scene.url, "--take-over", status=4)
    older = database(scene, "older", 120)
    assert "has diverged" in scene.run("trial", scene.url, "--node", older.name, status=1)
    assert "--take-over" in scene.run("backup", older.name, "--to", scene.url, status=4)
    for reply in "lacks the end of the earlier backup", "already belongs":
        assert reply in scene.run("backup", older.name, "--to", scene.url, "--take-over")
        scene.backup(older)
    scene.expect_backup_equals(older)
    scene.run("trial", scene.url, "--node", older.name)


def test_the_time_of_lost_writes_restores_them_after_every_later_takeover(scene):
    node, digests = database(scene, "node", 100), {}
    for survivor in "second", "third":
        node.stop()
        shutil.copytree(node.directory, scene.directory / survivor)
        node.launch().wait_until_serving().client.set("balance", f"not on {survivor}")
        scene.backup(node)
        node.kill()
        lost = restored_digest(scene, scene.url)
        node = database(scene, survivor, f"on {survivor}")
        warning = scene.run("backup", survivor, "--to", scene.url, "--take-over")
        digests[re.search(r"has writes until (\S+Z)", warning)[1]] = lost
        scene.backup(node)
        digests[scene.latest(scene.url)] = restored_digest(scene, scene.url)
    assert len(set(digests.values())) == 4
    assert {moment: restored_digest(scene, scene.url, "--to-time", moment) for moment in digests} == digests


def test_a_failed_import_is_not_backed_up_and_can_be_repeated(scene):
    commands = b"*3\r\n$3\r\nSET\r\n$7\r\nbalance\r\n$3\r\n100\r\n"
    (scene.directory / "bad.aof").write_bytes(commands + b"*1\r\n$7\r\nUNKNOWN\r\n")
    (scene.directory / "good.aof").write_bytes(commands)
    location = ["--holdfast-backup-location", scene.url]
    single = Node(scene, "single", [*location, "--import", "bad.aof"])
    members = [Node(scene, f"member{number}", location) for number in (1, 2, 3)]
    members[0].extra += ("--import", "bad.aof")
    for node in members:
        node.join(members)
    for node in [single, *members]:
        node.launch()
    for node in single, members[0]:
        assert node.process.wait(WAIT_SECONDS_MAX) == 1, f"{node.name} has imported"
    await_restore_advice(members[1])
    for node in single, members[1]:
        assert "has not finished its import" in scene.run("backup", node.name, "--to", scene.url, status=4)
    again = Node(scene, "again", [*location, "--import", "good.aof"]).launch().wait_until_serving()
    scene.backup(again)
    scene.expect_backup_equals(again)


def audited(scene, location, *options, status=0):
    """The commands that the audit trail lists, and all that was printed."""
    said = scene.run("history", location, "--audit", *options, status=status)
    return re.findall(r" ok: (\w+)", said), said


def test_the_audit_trail_has_all_generations(scene):
    old = database(scene, "old", 100)
    old.client.flushall()
    scene.run("backup", "old", "--to", "store")
    end = scene.latest("store")
    new = database(scene, "new", 100)
    scene.run("backup", "new", "--to", "store", "--take-over")
    commands, said = audited(scene, "store", status=1)
    assert commands == ["FLUSHALL"] and "gap: store/generations/2: its first upload is unfinished" in said, said

    new.client.swapdb(0, 1)
    scene.run("backup", "new", "--to", "store")
    commands, said = audited(scene, "store", "--since", "7d ago", status=1)
    assert commands == ["FLUSHALL", "SWAPDB"] and f"gap: store/generations/1: it ends at {end}" in said, said
    assert audited(scene, "store", "--until", end, status=1)[0] == ["FLUSHALL"]
    assert audited(scene, "store/generations/1")[0] == ["FLUSHALL"]
    commands, said = audited(scene, "store", "--since", scene.latest("store"))
    assert commands == ["SWAPDB"] and "gap" not in said, said

    # The generation of a grown node repeats its log.
    new.kill()
    new.join([new])
    new.launch().wait_until_serving().insist("FLUSHDB")
    scene.run("backup", "new", "--to", "store", "--take-over")
    scene.run("backup", "new", "--to", "store")
    assert audited(scene, "store", status=1)[0] == ["FLUSHALL", "SWAPDB", "FLUSHDB"]
    summary = json.loads(audited(scene, "store", "--json", status=1)[1].splitlines()[-1])
    assert (summary["changes"], len(summary["generations"])) == (3, 3), summary
    assert [it["generation"] for it in summary["gaps"]] == ["store/generations/1"], summary

    for chunk in (scene.directory / "store").glob("log/*"):
        chunk.unlink()
    commands, said = audited(scene, "store", status=1)
    assert commands == ["SWAPDB", "FLUSHDB"] and "gap: store/generations/1: entries 1 to" in said, said


def test_the_audit_trail_names_a_generation_that_no_key_decrypts(scene):
    for name in ("old", "new"):
        scene.keygen(f"{name}.key")
        database(scene, name, 100).client.flushall()
    scene.run("backup", "old", "--to", "store", "--key-file", "old.key")
    scene.environment[KEY_FILE] = "new.key"
    scene.run("backup", "new", "--to", "store", "--take-over")
    advice = re.search(r"--drop-recipient \w+", scene.run("backup", "new", "--to", "store", status=4))
    scene.run("backup", "new", "--to", "store", *advice[0].split())
    commands, said = audited(scene, "store", status=1)
    assert commands == ["FLUSHALL"] and "gap: store/generations/1: entries 1 to the end" in said, said
    assert audited(scene, "store", "--since", scene.latest("store"))[0] == ["FLUSHALL"]
    scene.keygen("neither.key")
    audited(scene, "store", "--key-file", "neither.key", status=4)
