"""Checks of HOLDFAST RESTORE, and of a recovered database that takes its backup location over."""

import json
import re
import shutil
import time
import zlib
from concurrent.futures import ThreadPoolExecutor

import redis
from harness import expect
from scene import KEY_FILE, Node, Scene
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import Client, ReplyError
from sharded import Shards


def ask(node, *words):
    with Client(node.port, timeout=WAIT_SECONDS_MAX) as client:
        return send(client, *words)


def send(client, *words):
    """The reply, or the text of the error."""
    try:
        return client(*words)
    except ReplyError as error:
        return str(error)


def may_have_restored(reply):
    return reply == "OK" or "from this restore or another" in reply


def restore(node, *words):
    """Repeats the command only after a stall has cost the node its quorum."""
    return wait_for(lambda: "has no quorum" not in (reply := ask(node, "HOLDFAST", "RESTORE", *words)) and reply, "an answer")


def expect_in(part, text):
    expect(part in text, f"{part!r} is not in {text!r}")


def waiting_cluster(scene, name, prepare=lambda nodes: None):
    nodes = [Node(scene, f"{name}{number}", ["--holdfast-backup-location", scene.url]) for number in (1, 2, 3)]
    prepare(nodes)
    for node in nodes:
        node.join(nodes)
        node.launch()
    for node in nodes:
        await_restore_advice(node)
    return nodes


def await_restore_advice(node):
    wait_for(lambda: re.search(": LOADING .*HOLDFAST RESTORE", ask(node, "GET", "balance") or ""), "the advice")


def latest(scene, location):
    return re.findall(r"latest restorable moment: (\S+)", scene.run("check", location))[0]


def restored_digest(scene, location, *options):
    return re.search(r'"digest": "(\w+)"', scene.run("restore", location, "--json", *options))[1]


def database(scene, name, balance):
    node = Node(scene, name, []).launch().wait_until_serving()
    node.client.set("balance", balance)
    return node


def one_command_restores_a_cluster_and_takes_its_backup_over(scene: Scene) -> None:
    scene.encrypt()
    old = database(scene, "old", 100)
    scene.backup(old, "--keep", "30d")
    early = latest(scene, scene.url)
    old.client.set("balance", 150)
    old.client.execute_command("ACL", "SETUSER", "default", ">restored")
    scene.backup(old)
    digests = [restored_digest(scene, scene.url, "--to-time", early), restored_digest(scene, scene.url)]
    expect_in("has its data already", error_of(old.client, "HOLDFAST", "RESTORE"))

    def deprive(nodes):
        nodes[0].environment = {name: value for name, value in scene.environment.items() if name != KEY_FILE}

    nodes = waiting_cluster(scene, "new", deprive)
    uploader = scene.spawn([scene.doctor, "backup", "new2", "--to", scene.url, "--follow", "--interval", "100ms"], "uploader.log")
    scene.wait_for_line("uploader.log", "has not finished its import")
    expect_in("this backup is encrypted", restore(nodes[0], "TAKEOVER"))
    expect_in("--to-time", restore(nodes[1], "TIME", "noon", "TAKEOVER"))
    expect_in("syntax error", restore(nodes[1], "TAKE"))
    await_restore_advice(nodes[2])
    old.client.set("balance", 150)
    scene.backup(old)
    while_waiting = latest(scene, scene.url)

    # The restored password ends the login of a client that has sent one, but only after the reply.
    with Client(nodes[2].port, timeout=WAIT_SECONDS_MAX) as client:
        client("AUTH", "default", "any")
        reply = wait_for(lambda: "has no quorum" not in (it := send(client, "HOLDFAST", "RESTORE", "TAKEOVER")) and it, "an answer", tolerated=())
        expect(may_have_restored(reply), reply)
    client = wait_for(lambda: (it := nodes[2].redis_py(password="restored")).get("balance") == "150" and it, "the data", tolerated=redis.RedisError)
    expect_in("has its data already", error_of(client, "HOLDFAST", "RESTORE", "TIME", early, "TAKEOVER"))
    client.set("balance", 200)
    wait_for(lambda: "balance 200" in scene.run("history", scene.url, "balance"), "the new backup")
    scene.stop(uploader)
    expect(json.loads(read(scene, "generations/2/holdfast-manifest").splitlines()[0])["keep_ms"] == 30 * 86_400_000, "--keep is forgotten")
    expect_in(re.search(r"log-id (\w+)", read(scene, "holdfast-backup"))[1], re.search("continues .*", read(scene, "generations/2/holdfast-backup"))[0])

    found = [restored_digest(scene, scene.url, "--to-time", early), restored_digest(scene, f"{scene.url}/generations/1")]
    expect(found == digests, "the earlier backup has changed")
    expect(restored_digest(scene, scene.url, "--to-time", while_waiting) == digests[1], "a time before the restore has another state")
    expect_in("generations/1", scene.run("check", scene.url))
    expect_in("restores 1 keys", scene.run("trial", scene.url))
    for flags in [], ["--follow"], ["--take-over"]:
        expect_in("has taken this backup over", scene.run("backup", old.name, "--to", scene.url, *flags, status=4))


def error_of(client, *words):
    try:
        return f"no error, but {client.execute_command(*words)}"
    except redis.ResponseError as error:
        return str(error)


def read(scene, name):
    return scene.s3.request("GET", scene.prefix + name).decode()


def a_copy_for_tests_leaves_the_backup_alone(scene: Scene) -> None:
    old = database(scene, "old", 100)
    scene.backup(old)
    early = latest(scene, scene.url)
    # With this interval, the uploader gets 20 s to answer.
    scene.follow(old, "--interval", "1500ms")
    wait_for(lambda: '"follow_ms":1500' in read(scene, "holdfast-manifest"), "the interval in the manifest")
    nodes = waiting_cluster(scene, "copy")
    with ThreadPoolExecutor() as pool:
        refusal = pool.submit(restore, nodes[2], "TAKEOVER")
        wait_for(lambda: old.client.incr("balance") and refusal.done(), "the refusal")
        expect_in("an uploader of the old database is alive", refusal.result())
        replies = list(pool.map(lambda node: restore(node, "TIME", early), nodes[:2]))
    expect(any(map(may_have_restored, replies)) and any("has its data already" in it for it in replies), f"{replies}")
    expect(nodes[2].wait_until_serving().client.get("balance") == b"100", "the copy has another state")
    expect_in("another cluster", scene.run("backup", "copy1", "--to", scene.url, status=4))
    old.client.set("balance", "last")
    wait_for(lambda: "balance last" in scene.run("history", scene.url, "balance"), "the old backup goes on")


def edit_manifest(folder, **fields):
    path = folder / "holdfast-manifest"
    body = json.dumps(json.loads(path.read_text().splitlines()[0]) | fields) + "\n"
    path.write_text(f"{body}crc32 {zlib.crc32(body.encode()):08x}\n")


def an_interrupted_takeover_loses_nothing_and_the_earlier_backups_expire(scene: Scene) -> None:
    store = scene.directory / "store"
    first, second, third = (database(scene, name, name) for name in ("first", "second", "third"))
    scene.run("backup", "first", "--to", "store")
    digest = restored_digest(scene, "store")
    # What a crash leaves after the claim, and just before the new generation's root object.
    edit_manifest(store, claim="0123")
    scene.run("backup", "first", "--to", "store")
    scene.run("backup", "second", "--to", "store", "--take-over")
    (store / "generations/2/holdfast-backup").unlink()
    expect(restored_digest(scene, "store") == digest, "the backup is lost")
    expect_in("has taken this backup over", scene.run("backup", "first", "--to", "store", status=4))
    expect_in("now belongs", scene.run("backup", "second", "--to", "store", "--take-over"))
    expect_in("already belongs", scene.run("backup", "second", "--to", "store", "--take-over"))
    expect_in("WARNING: another database has taken", scene.run("restore", "store"))

    scene.run("backup", "second", "--to", "store")
    expect(restored_digest(scene, "store") != digest, "the earlier backup counts as the newest")
    edit_manifest(store / "generations/2", is_catching_up=True)
    expect(restored_digest(scene, "store") == digest, "an unfinished first upload counts as the newest")

    scene.run("backup", "third", "--to", "store", "--take-over")
    scene.run("backup", "third", "--to", "store")
    chunk = next(store.glob("log/*"))
    chunk.write_bytes(b"damage")
    expect_in(chunk.name, scene.run("check", "store", status=1))
    time.sleep(0.3)
    third.client.set("balance", "later")
    scene.run("backup", "third", "--to", "store", "--keep", "200ms")
    left = {str(it.relative_to(store)) for it in store.rglob("*") if it.is_file() and "generations/3" not in str(it)}
    expect(left == {"holdfast-backup", "generations/2/holdfast-backup"}, f"{left} have not expired")
    expect_in("store is intact", scene.run("check", "store"))
    for node in first, second:
        expect_in("has taken this backup over", scene.run("backup", node.name, "--to", "store", status=4))
    (store / "holdfast-backup").unlink()
    empty = Node(scene, "empty", ["--holdfast-backup-location", "store"]).launch()
    expect(empty.process.wait(WAIT_SECONDS_MAX) == 1, "a location without its first root object counts as empty")


def a_superseded_backup_is_restored_only_with_a_time(scene: Scene) -> None:
    scene.backup(database(scene, "old", 100))
    end = latest(scene, scene.url)
    scene.run("backup", database(scene, "recovered", 150).name, "--to", scene.url, "--take-over")
    node = waiting_cluster(scene, "new")[0]
    expect_in("another database has taken this location over", restore(node))
    expect(may_have_restored(reply := restore(node, "TIME", end)), reply)
    expect(node.wait_until_serving().client.get("balance") == b"100", "the cluster has another state")


def a_refused_restore_of_a_shard_takes_nothing_over(scene: Scene) -> None:
    shard = Shards(scene).nodes[1]

    def has_slot():
        scene.backup(shard)
        return "a 1" in scene.run("history", scene.url, "a", status=(0, 1))

    wait_for(lambda: shard.call("SET", "a", 1), "a write")
    wait_for(has_slot, "the backup")

    def as_shard(nodes):
        nodes[0].extra += ("--holdfast-import-as-shard", "yes")

    node = waiting_cluster(scene, "new", as_shard)[0]
    expect_in("still has a node at", restore(node, "TAKEOVER"))
    shard.kill()
    expect_in("lost-shard.md", restore(node, "TAKEOVER"))
    expect_in("holdfast-backup 2" if KEY_FILE in scene.environment else "holdfast-backup 1", read(scene, "holdfast-backup"))


def a_node_that_has_lost_writes_takes_its_own_backup_over(scene: Scene) -> None:
    node = database(scene, "node", 100)
    node.stop()
    shutil.copytree(node.directory, scene.directory / "older")
    node.launch().wait_until_serving().client.set("balance", 150)
    scene.backup(node)
    node.kill()
    expect_in("only behind", scene.run("backup", "older", "--to", scene.url, "--take-over", status=4))
    older = database(scene, "older", 120)
    expect_in("--take-over", scene.run("backup", older.name, "--to", scene.url, status=4))
    for reply in "lacks the end of the earlier backup", "already belongs":
        expect_in(reply, scene.run("backup", older.name, "--to", scene.url, "--take-over"))
        scene.backup(older)
    scene.expect_backup_equals(older)


def a_failed_import_is_not_backed_up_and_can_be_repeated(scene: Scene) -> None:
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
        expect(node.process.wait(WAIT_SECONDS_MAX) == 1, f"{node.name} has imported")
    await_restore_advice(members[1])
    for node in single, members[1]:
        expect_in("has not finished its import", scene.run("backup", node.name, "--to", scene.url, status=4))
    again = Node(scene, "again", [*location, "--import", "good.aof"]).launch().wait_until_serving()
    scene.backup(again)
    scene.expect_backup_equals(again)


CHECKS = [
    one_command_restores_a_cluster_and_takes_its_backup_over,
    a_copy_for_tests_leaves_the_backup_alone,
    an_interrupted_takeover_loses_nothing_and_the_earlier_backups_expire,
    a_superseded_backup_is_restored_only_with_a_time,
    a_refused_restore_of_a_shard_takes_nothing_over,
    a_node_that_has_lost_writes_takes_its_own_backup_over,
    a_failed_import_is_not_backed_up_and_can_be_repeated,
]
