"""Nodes that start on empty disks: they return from the backup, and from nothing older."""

import random
import shutil
import threading
import time

import redis
from servers.polling import WAIT_SECONDS_MAX, wait_for

from .scene import KEY_FILE, Node, Scene, write

LIBRARY = "#!lua name=ledger\nredis.register_function('answer', function() return 42 end)"


class Writer(threading.Thread):
    """Adds 0, 1, 2 ... to a sorted set, and records when each was acknowledged."""

    def __init__(self, node):
        super().__init__(daemon=True)
        self.node, self.times = node, []
        self.start()

    def run(self):
        while self.node.process.poll() is None:
            try:
                # Safe to repeat after an error.
                self.node.client.zadd("ledger", {len(self.times): len(self.times)})
            except redis.RedisError:
                continue
            self.times.append(time.monotonic())
            time.sleep(0.002)


def test_a_cluster_returns_after_all_disks_are_lost(scene):
    """Prints how many seconds of acknowledged writes were missing."""
    nodes = scene.cluster("old")
    nodes[0].insist("FUNCTION", "LOAD", "REPLACE", LIBRARY)
    nodes[0].insist("ACL", "SETUSER", "clerk", "on", ">password", "+@read", "~*")
    writer = Writer(nodes[0])

    def write_more(count):
        goal = len(writer.times) + count
        wait_for(lambda: len(writer.times) >= goal, "writes")

    # All nodes upload at once, and then the third continues alone.
    followers = [scene.follow(node, "--interval", "100ms") for node in nodes[:2]]
    write_more(50)
    nodes[1].insist("SAVE")
    write_more(50)
    scene.backup(nodes[2])
    followers[0].kill()
    uploaded = len(writer.times)
    scene.stop(followers[1])
    follower = scene.follow(nodes[2])
    scene.wait_for_line("follow-old3.log", "up to date")
    # The disaster strikes at a random point of the upload interval.
    time.sleep(2 + random.random())
    for process in (follower, *(node.process for node in nodes)):
        process.kill()
    for node in nodes:
        node.process.wait()
        shutil.rmtree(node.directory)
    writer.join()

    scene.run("check", scene.url)
    client = (nodes := scene.cluster("new", "--import", scene.url))[1].client
    restored = [int(member) for member in client.zrange("ledger", 0, -1)]
    assert restored == list(range(len(restored))), "the restored writes are not a prefix"
    assert len(restored) >= uploaded, f"only {len(restored)} writes are back"
    assert client.fcall("answer", 0) == 42, "the function is missing"
    assert "clerk" in client.acl_users(), "the user is missing"
    refusal = scene.run("backup", nodes[0].name, "--to", scene.url, status=4)
    assert "another cluster" in refusal, refusal
    lost = writer.times[len(restored) :]
    seconds = lost[-1] - lost[0] if lost else 0
    print(f"{len(lost)} of {len(writer.times)} acknowledged writes are missing, the last {seconds:.2f} s")


def test_an_empty_disk_does_not_replace_a_database_that_has_a_backup(scene):
    options = ["--holdfast-backup-location", scene.url]
    node = scene.node(*options)
    write(node, 3)
    scene.backup(node)
    node.kill()
    node.launch().wait_until_serving()
    assert Node(scene, "new", options).launch().process.wait(WAIT_SECONDS_MAX) != 0, "the node has started"
    scene.wait_for_line("new.log", "has a backup")
    recovered = Node(scene, "new", [*options, "--import", scene.url]).launch().wait_until_serving()
    assert recovered.client.llen("list") == 3, "the backup was not imported"
    scene.gateway.fault = lambda _: (403, "AccessDenied")
    scene.environment.update(scene.gateway.variables)
    Node(scene, "unsure", options).launch()
    scene.wait_for_line("unsure.log", "cannot be checked for a backup")


def expect_refused_import(scene: Scene, node: Node, pattern: str) -> None:
    assert node.process.wait(WAIT_SECONDS_MAX) == 1, f"{node.name} has imported"
    scene.wait_for_line(f"{node.name}.log", pattern)


def test_an_import_does_not_do_without_its_key(scene):
    scene.environment.pop(KEY_FILE, None)
    node, scene.url = scene.node(), "backup"
    write(node, 1)
    scene.backup(node)
    scene.environment[KEY_FILE] = "absent.key"
    expect_refused_import(scene, Node(scene, "new", ["--import", scene.url]).launch(), "absent.key")


def two_generations(scene: Scene) -> list[str]:
    """`first` and the files have a balance of 100. The database at the location began with them, and has 250."""
    first = scene.node()
    first.client.set("balance", 100)
    first.client.save()
    scene.run("backup", first.name, "--to", "first")
    scene.run("restore", "first", "--output", "restored.rdb")
    shutil.copy(first.directory / "dump.rdb", scene.directory / "snapshot.rdb")
    first.kill()
    # A file's `ctime` counts whole seconds.
    time.sleep(1)
    location = ["--holdfast-backup-location", scene.url]
    second = Node(scene, "second", [*location, "--import", "first"]).launch().wait_until_serving()
    second.client.set("balance", 250)
    scene.backup(second)
    second.kill()
    return location


def test_a_leftover_import_does_not_beat_a_newer_backup(scene):
    location = two_generations(scene)
    shutil.copy(scene.directory / "restored.rdb", scene.directory / "copied.rdb")
    (scene.directory / "touched.aof").write_bytes(b"*3\r\n$3\r\nSET\r\n$7\r\nbalance\r\n$3\r\n100\r\n")
    sources = [["first"], ["snapshot.rdb"], ["restored.rdb"], ["copied.rdb"], ["touched.aof"], ["first", "--import-time", scene.latest("first")]]
    for number, source in enumerate(sources):
        expect_refused_import(scene, Node(scene, f"old{number}", [*location, "--import", *source]).launch(), f"newer than {source[0]}")
    expect_refused_import(scene, Node(scene, "old0", location).launch(), "has a backup")
    scene.run("restore", "first", "--output", "fresh.rdb")
    for name, flags, balance in [
        ("old0", [f"{scene.url}/"], b"250"),
        ("fresh", ["fresh.rdb"], b"100"),
    ]:
        node = Node(scene, name, [*location, "--import", *flags]).launch().wait_until_serving()
        assert node.client.get("balance") == balance, f"{name} has another balance"
        node.kill()


def test_an_import_waits_while_a_location_cannot_be_checked(scene):
    location = two_generations(scene)
    scene.gateway.fault = lambda _: (403, "AccessDenied")
    scene.environment.update(scene.gateway.variables)
    single = Node(scene, "single", [*location, "--import", "first"]).launch()
    nodes = [Node(scene, f"new{number}", options) for number, options in enumerate([["--import", "first"], [], location], 1)]
    for node in nodes:
        node.join(nodes)
        node.launch()
    scene.wait_for_line("single.log", "the import waits.*of this node.*AccessDenied.*once without `holdfast-backup-location`")
    scene.wait_for_line("new1.log", "the import waits.*of node 3.*AccessDenied")

    # The way on that the message names.
    single.kill()
    assert Node(scene, "single", ["--import", "first"]).launch().wait_until_serving().client.get("balance") == b"100"
    scene.gateway.fault = lambda _: None
    expect_refused_import(scene, nodes[0], "of node 3 is newer than first")


def test_a_leftover_time_does_not_restore_an_earlier_generation(scene):
    first = scene.node()
    first.client.set("balance", 100)
    scene.backup(first)
    first.kill()
    location = ["--holdfast-backup-location", scene.url, "--import", scene.url]
    leftover = [*location, "--import-time", scene.latest(scene.url)]
    second = Node(scene, "second", leftover).launch().wait_until_serving()
    second.client.incrby("balance", 150)
    scene.run("backup", second.name, "--to", scene.url, "--take-over")
    scene.backup(second)
    second.kill()
    expect_refused_import(scene, Node(scene, "third", leftover).launch(), "is newer than")
    assert Node(scene, "third", location).launch().wait_until_serving().client.get("balance") == b"250"


def test_a_leftover_import_does_not_beat_the_backup_of_another_member(scene):
    location = two_generations(scene)
    nodes = [Node(scene, f"new{number}", options) for number, options in enumerate([["--import", "first"], [], location], 1)]
    for node in nodes:
        node.join(nodes)
        node.launch()
    expect_refused_import(scene, nodes[0], "of node 3 is newer than first")
    nodes[1].kill()
    nodes[1].extra += ("--import", scene.url)
    nodes[1].launch()
    assert nodes[2].wait_until_serving().client.get("balance") == b"250", "the newer backup was not imported"
