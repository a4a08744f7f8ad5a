"""A backup that runs unattended: outages, replaced directories, lost objects, and what is reported about it."""

import contextlib
import json
import random
import re
import shutil

import pytest
from servers import web
from servers.children import pause, resume
from servers.clock import SteppingClock
from servers.polling import WAIT_SECONDS_MAX, wait_for

from .scene import Node, write
from .seaweedfs import next_port


def test_following_across_outages_and_restarts(scene, node):
    write(node, 1)
    follower = scene.follow(node, "--interval", "20ms", variables=scene.through_proxy)
    scene.proxy.cut_every_bytes = 9000
    wait_for(lambda: write(node, 5) or scene.proxy.cuts >= 8, "cut connections")
    scene.proxy.cut_every_bytes, scene.proxy.is_down = None, True
    failures = scene.log("follow-node.log").count("retrying in")
    wait_for(lambda: write(node, 1) or scene.log("follow-node.log").count("retrying in") > failures, "a log line")
    scene.run("check", scene.url)
    node.kill()
    node.launch()
    scene.proxy.is_down = False
    node.wait_until_serving().client.set("after", "the restart")
    wait_for(lambda: "the restart" in scene.run("history", scene.url, "after"), "the upload")
    write(node, 5)
    scene.stop(follower)
    scene.expect_backup_equals(node)


def test_following_a_replaced_directory(scene, node):
    write(node, 3)
    node.kill()
    shutil.copytree(node.directory, scene.directory / "older")
    node.launch()
    write(node.wait_until_serving(), 5)
    follower = scene.follow(node, "--interval", "50ms")
    node.kill()
    wait_for(lambda: "not running" in scene.log("follow-node.log"), "a warning")
    node.directory.rename(scene.directory / "newer")
    (scene.directory / "older").rename(node.directory)
    node.launch()
    write(node.wait_until_serving(), 10)
    wait_for(lambda: follower.poll() is not None, "the refusal")
    assert follower.returncode == 4 and "diverged" in scene.log("follow-node.log"), "the older copy was accepted"


def diverge(scene, node):
    """Continues from the copy in `older`. Its entries are larger, so each index lies further into the file."""
    node.kill()
    node.directory.rename(scene.directory / "newer")
    (scene.directory / "older").rename(node.directory)
    node.launch().wait_until_serving()
    for _ in range(40):
        node.client.set("diverged", random.randbytes(60_000))


def copy_and_write(scene, node):
    """Copies the directory of the running node, as a snapshot of its volume would."""
    pause(node.process)
    shutil.copytree(node.directory, scene.directory / "older")
    resume(node.process)
    write(node, 20)


def test_following_a_directory_that_is_replaced_between_two_rounds(scene):
    node = scene.node("--wal-segment-bytes", "1mb")
    write(node, 3)
    copy_and_write(scene, node)
    follower = scene.follow(node, "--interval", "1s")
    pause(follower)
    diverge(scene, node)
    resume(follower)
    wait_for(lambda: follower.poll() is not None, "the refusal")
    assert follower.returncode == 4 and "has diverged" in scene.log("follow-node.log"), "the older copy was accepted"
    scene.run("restore", scene.url, "--output", "restored.rdb")
    assert b"diverged" not in (scene.directory / "restored.rdb").read_bytes(), "the backup has writes of both logs"


def test_following_a_directory_that_is_replaced_after_the_last_upload(scene):
    node = scene.node("--wal-segment-bytes", "1mb")
    write(node, 3)
    follower = scene.follow(node, "--interval", "1s")
    pause(follower)
    copy_and_write(scene, node)
    diverge(scene, node)
    node.client.set("last", "the end")
    resume(follower)
    wait_for(lambda: "the end" in scene.run("history", scene.url, "last"), "the upload")
    scene.stop(follower)
    scene.expect_backup_equals(node)


def test_following_to_an_unmounted_volume(scene):
    node, scene.url, volume = scene.node(), "volume", scene.directory / "volume"
    write(node, 1)
    follower = scene.follow(node, "--interval", "50ms")
    volume.rename(scene.directory / "unmounted")
    wait_for(lambda: write(node, 1) or "disappeared" in scene.log("follow-node.log"), "an error")
    assert not volume.exists(), "a new backup was begun"
    (scene.directory / "unmounted").rename(volume)
    scene.stop(follower)
    scene.expect_backup_equals(node)


def test_a_run_that_follows_replaces_lost_objects(scene):
    node, scene.url, backup = scene.node("--holdfast-history-seconds", "0"), "backup", scene.directory / "backup"

    def status() -> dict[str, object]:
        # The file is overwritten in place.
        with contextlib.suppress(json.JSONDecodeError):
            return json.loads((node.directory / "backup-status").read_bytes())
        return {}

    write(node, 3)
    node.client.save()
    scene.backup(node, "--keep", "1ms")
    write(node, 3)
    scene.follow(node, "--interval", "10ms", "--keep", "1d")
    for pattern in ("holdfast-backup", "bases/*", "log/*"):
        errors = wait_for(status, "the status")["errors_count"]
        lost = max(backup.glob(pattern))
        lost.unlink()
        wait_for(lambda errors=errors: status().get("errors_count", errors) != errors, "an error")
        wait_for(lambda: status().get("error", "unread") is None, "the end of the error")
        scene.run("check", scene.url)

    # The node keeps two snapshots, so it can only upload a newer base.
    (base,) = backup.glob("bases/*")
    (snapshot,) = node.directory.glob("snapshot-*.rdb")
    wait_for(lambda: write(node, 1) or (node.client.save() and not snapshot.exists()), "the snapshot to go")
    base.unlink()
    wait_for(lambda: list(backup.glob("bases/base-*")), "a new base")
    scene.run("restore", scene.url)
    wait_for(lambda: str(status().get("error")).startswith("the backup has lost bases/"), "a lasting error")


def test_an_emptied_prefix_is_filled_again(scene, node):
    write(node, 3)
    follower = scene.follow(node, "--interval", "50ms")
    pause(follower)
    for key in scene.s3.keys(scene.prefix):
        scene.s3.request("DELETE", key)
    resume(follower)
    scene.wait_for_line("follow-node.log", "(?s)uploading what the node still has.*up to date")
    scene.stop(follower)
    scene.expect_backup_equals(node)


def test_one_run_uploads_and_seldom_writes_the_manifest(scene, gateway):
    nodes = scene.cluster("node")
    nodes[0].insist("INCR", "count")
    runs = {node: scene.follow(node, "--interval", "200ms", variables=gateway.variables) for node in nodes[:2]}

    def last_uploads() -> list[str]:
        nodes[0].insist("INCR", "count")
        return [request.path for request in gateway.requests if request.method == "PUT"][-12:]

    def standing_by() -> list[Node]:
        logs = {node: scene.log(f"follow-{node.name}.log") for node in runs}
        return [node for node, log in logs.items() if log.rfind("standing by") > log.rfind("taking over")]

    wait_for(lambda: all("/log/" in path for path in last_uploads()), "twelve chunks without a manifest")
    standby = runs.pop(wait_for(standing_by, "a run that stands by")[0])
    runs.popitem()[1].kill()
    nodes[0].insist("SET", "after", "the takeover")
    wait_for(lambda: "the takeover" in scene.run("history", scene.url, "after"), "the takeover")
    scene.stop(standby)
    scene.expect_backup_equals(nodes[0])


def test_a_log_that_diverges_after_the_last_manifest_is_refused(scene, node):
    write(node, 1)
    node.kill()
    shutil.copytree(node.directory, scene.directory / "copy")
    node.launch()
    follower = scene.follow(node.wait_until_serving())
    node.client.set("side", "original")
    wait_for(lambda: "original" in scene.run("history", scene.url, "side"), "the upload")
    follower.kill()
    node.kill()
    copy = Node(scene, "copy", [])
    copy.port = node.port
    copy.launch().client = node.client
    write(copy.wait_until_serving(), 3)
    assert "diverged" in scene.run("backup", copy.name, "--to", scene.url, status=4), "the copy was accepted"


def copy_directory(node, copy):
    pause(node.process)
    shutil.copytree(node.directory, copy.directory, dirs_exist_ok=True)
    resume(node.process)
    return copy


def test_a_copy_at_another_address_needs_a_takeover_although_no_uploader_runs(scene, node):
    write(node, 1)
    scene.backup(node)
    copy = copy_directory(node, Node(scene, "copy", []))
    assert scene.backup(copy)["bytes_uploaded"] == 0, "a volume's snapshot has added something"
    follower = scene.spawn(["backup", copy.name, "--to", scene.url, "--follow", "--interval", "50ms"], "follow.log")
    scene.wait_for_line("follow.log", "is stale")
    copy.launch().wait_until_serving().client.set("side", "copy")
    assert follower.wait(WAIT_SECONDS_MAX) == 4, "the uploader has not noticed that its node has started"
    node.kill()
    assert "runs on a copy" in scene.run("backup", copy.name, "--to", scene.url, status=4)
    node.launch().wait_until_serving()
    scene.run("backup", node.name, "--to", scene.url)
    scene.expect_backup_equals(node)

    node.kill()
    moved = Node(scene, "moved", [])
    shutil.copytree(node.directory, moved.directory, dirs_exist_ok=True)
    write(moved.launch().wait_until_serving(), 1)
    assert "--take-over" in scene.run("backup", moved.name, "--to", scene.url, status=4)
    for reply in "now belongs", "already belongs":
        assert reply in scene.run("backup", moved.name, "--to", scene.url, "--take-over")
        scene.backup(moved)
    scene.expect_backup_equals(moved)
    scene.run("backup", node.name, "--to", scene.url, status=4)


def test_a_copy_at_the_same_address_is_refused_until_its_original_stops(scene, node):
    write(node, 1)
    follower = scene.follow(node, "--interval", "100ms")
    copy = copy_directory(node, Node(scene, "copy", []))
    copy.launch().wait_until_serving().client.set("side", "copy")
    # As in another network with the same names.
    shutil.copy(node.directory / "node-addresses", copy.directory)
    for flags in [], ["--follow"]:
        assert "is a copy of a data directory" in scene.run("backup", copy.name, "--to", scene.url, *flags, status=4)
    assert "moved" not in scene.run("backup", node.name, "--to", scene.url), "a second run beside the original waits"
    scene.expect_backup_equals(node)

    # Now it is a move, although the old uploader is left running.
    node.kill()
    assert "has moved" in scene.run("backup", copy.name, "--to", scene.url)
    assert follower.poll() is None, "the old uploader has ended"
    scene.expect_backup_equals(copy)


def test_a_moved_member_continues_the_backup_and_a_copy_of_one_does_not(scene):
    nodes = scene.cluster("node")
    nodes[0].insist("SET", "balance", 1)
    wait_for(lambda: "balance 1" in scene.run("history", nodes[0].name, "balance", status=(0, 1)), "the commit on the disk")
    scene.backup(nodes[0])
    copies = [Node(scene, f"copy{number}", []) for number in (1, 2, 3)]
    copy_directory(nodes[2], copies[2]).join(copies)
    wait_for((copies[2].launch().directory / "copy-of-cluster").exists, "the copy to find its original")
    assert "runs on a copy" in scene.run("backup", copies[2].name, "--to", scene.url, status=4)

    nodes[0].kill()
    moved = Node(scene, "moved", [])
    shutil.copytree(nodes[0].directory, moved.directory, dirs_exist_ok=True)
    moved.join([moved, *nodes[1:]])
    moved.launch().insist("SET", "balance", 2)
    wait_for(lambda: scene.backup(moved) and "balance 2" in scene.run("history", scene.url, "balance"), "the upload")
    scene.backup(nodes[1])

    # A backup of release 0.8.0 has no addresses, so only a running uploader can object.
    follower = scene.follow(nodes[1])
    scene.s3.request("DELETE", scene.prefix + "holdfast-addresses")
    assert "a copy of" in scene.run("backup", copies[2].name, "--to", scene.url, "--follow", status=4)
    assert follower.poll() is None, "the original's uploader has ended"


@pytest.mark.parametrize("size", [1, 3])
def test_nodes_that_are_all_behind_their_backup_raise_an_alarm(scene, size):
    nodes = scene.cluster("node") if size == 3 else [scene.node()]
    node, port = nodes[0], next_port()
    node.extra += ("--http-port", str(port))

    def restart(change):
        for each in nodes:
            each.kill()
        for each in nodes:
            change(each.directory, each.directory.with_suffix(".older"))
            each.launch()
        node.wait_until_serving()

    def roll_back(directory, older):
        shutil.rmtree(directory)
        older.rename(directory)

    def await_metric(value):
        wait_for(lambda: f"holdfast_backup_ahead {value}\n" in web.get(port, "/metrics"), f"the metric to be {value}")

    restart(shutil.copytree)
    node.insist("SET", "balance", "lost")
    wait_for(lambda: scene.backup(node) and "lost" in scene.run("history", scene.url, "balance", status=(0, 1)), "the upload")
    restart(roll_back)
    follower = scene.spawn(["backup", node.name, "--to", scene.url, "--follow"], "follow.log")
    node.await_log("ALARM: the backup has writes that this database lacks")
    await_metric(1)

    node.insist("SET", "balance", "other")
    assert follower.wait(WAIT_SECONDS_MAX) == 4, "the other history was accepted"
    await_metric(1)
    scene.run("backup", node.name, "--to", scene.url, "--take-over")
    scene.follow(node)
    await_metric(0)


def test_the_uploader_follows_a_node_that_returns_or_moves(scene):
    node, scene.url, configuration = scene.node(), "backup", scene.directory / "node.conf"
    write(node, 1)
    node.kill()
    configuration.write_text("dir node\ninclude for-the-node-only.conf\n")
    # With this interval the writes below leave no ten idle rounds.
    follower = scene.spawn(["backup", "node.conf", "--to", scene.url, "--follow", "--interval", "200ms"], "follow.log")
    scene.wait_for_line("follow.log", "is stale")
    node.launch().wait_until_serving()
    wait_for(lambda: write(node, 1) or "running again" in scene.log("follow.log"), "the uploader to notice the node")
    node.kill()
    node.directory.rename(scene.directory / "moved")
    configuration.write_text("dir moved\n")
    moved = Node(scene, "moved", []).launch().wait_until_serving()
    write(moved, 1)
    scene.wait_for_line("follow.log", "(?s)has moved.*up to date")
    scene.stop(follower)
    scene.expect_backup_equals(moved)


def test_the_node_publishes_the_state_of_its_backup(scene):
    port, gateway = next_port(), scene.gateway
    node = scene.node("--http-port", str(port))

    def get(path: str) -> str:
        return web.get(port, f"/{path}", seconds=WAIT_SECONDS_MAX)

    def metrics() -> dict[str, float]:
        samples = re.findall(r"^holdfast_backup_(\w+) (\S+)", get("metrics"), re.MULTILINE)
        return {name: float(value) for name, value in samples}

    def is_idle_and_current() -> bool:
        now = metrics()
        return now.get("stale") == 0 and now.get("newest_entry_age_seconds", 0) > now["lag_seconds"] + 1

    write(node, 3)
    assert not metrics(), "a node without a backup reports one"
    follower = scene.follow(node, "--interval", "50ms", variables=gateway.variables)
    wait_for(is_idle_and_current, "an idle node's backup to be current")
    assert 0 < metrics()["earliest_timestamp_seconds"] <= metrics()["latest_timestamp_seconds"], "there is no range"
    assert "trial_age_seconds" not in metrics(), "there was no trial yet"
    scene.run("trial", scene.url)
    wait_for(lambda: "trial_age_seconds" in metrics(), "the age of the trial")
    gateway.fault = lambda _: (403, "AccessDenied")
    wait_for(lambda: metrics()["failing"] == 1, "the failure")
    gateway.fault = lambda _: None
    wait_for(lambda: metrics()["failing"] == 0, "the recovery")

    gateway.fault = lambda _: (400, "ExpiredToken")
    assert follower.wait(WAIT_SECONDS_MAX) == 4, "an expired token did not end the run"
    wait_for(lambda: "AWS_SESSION_TOKEN has expired" in get("status.json"), "the reason")
    before = metrics()
    wait_for(lambda: metrics()["lag_seconds"] > before["lag_seconds"], "the lag to grow")
    follower = scene.follow(node, "--interval", "50ms")
    wait_for(lambda: metrics()["failing"] == 0, "the next run")
    assert metrics()["errors_total"] >= before["errors_total"] >= 2, "the errors were not counted"
    scene.stop(follower)
    scene.run("check", node.name)

    status = node.directory / "backup-status"
    status.unlink()
    wait_for(lambda: not metrics(), "the node to forget the backup")
    status.mkdir()
    write(node, 1)
    follower = scene.follow(node)
    scene.wait_for_line("follow-node.log", "metrics do not show this backup")
    scene.stop(follower)
    scene.expect_backup_equals(node)


def test_the_trial_compares_a_node_that_has_no_uploader(scene):
    node, scene.url = scene.node(), "backup"
    write(node, 1)
    scene.backup(node)
    clock = SteppingClock(scene.directory)
    clock.set(120)
    scene.run("trial", scene.url, "--node", node.name, variables=clock.environment())
    write(node, 1)
    output = scene.run("trial", scene.url, "--node", node.name, status=1, variables=clock.environment())
    assert "has newer writes" in output, output
    clock.set(-3600)
    scene.run("trial", scene.url, "--node", node.name, variables=clock.environment())
    Node(scene, "other", []).launch().wait_until_serving()
    (scene.directory / "empty").mkdir()
    (scene.directory / "remains").mkdir()
    (scene.directory / "remains/backup-status").touch()
    for directory, status, text in (
        ("other", 1, "holds another database"),
        ("remains", 3, "neither a data directory"),
        ("empty", 4, "not compared"),
        ("absent", 4, "not compared"),
    ):
        output = scene.run("trial", scene.url, "--node", directory, status=status)
        assert text in output, output
