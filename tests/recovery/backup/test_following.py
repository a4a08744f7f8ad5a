"""Checks of a backup that runs unattended: outages, its requests, and what the node reports about it."""

import base64
import contextlib
import hashlib
import json
import random
import re
import shutil
import signal
import time
import urllib.request

from checks import MIB, write
from gateway import HALF_A_BODY, SLOW_DOWN, STALL, Fault, Request
from harness import expect, next_port
from scene import KEY_FILE, Node, Scene
from servers.clock import SteppingClock
from servers.polling import WAIT_SECONDS_MAX, wait_for

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def reads_outlast_throttling_and_stalls(scene: Scene) -> None:
    node, gateway = scene.node(), scene.gateway
    write(node, 3)
    scene.backup(node)
    variables = {**gateway.variables, "AWS_TIMEOUT": "300ms"}
    for number, (fault, target, reason) in enumerate(
        [(SLOW_DOWN, "list-type", "SlowDown"), (STALL, "manifest", "timed out"), (HALF_A_BODY, "/log/", "/log/")]
    ):
        gateway.fault = lambda request, fault=fault, target=target: fault if target in request.path else None
        log = f"restore-{number}.log"
        restore = scene.spawn([scene.doctor, "restore", scene.url], log, variables)
        scene.wait_for_line(log, f"waiting for S3 .*{reason}")
        gateway.fault = lambda _: None
        expect(restore.wait(WAIT_SECONDS_MAX) == 0, f"the restore did not outlast {fault}")

    gateway.fault = lambda request: SLOW_DOWN if "/log/" in request.path else None
    scene.environment.update(gateway.variables)
    restore = scene.spawn([scene.doctor, "restore", scene.url], "stopped.log")
    importer = Node(scene, "importer", ["--import", scene.url]).launch()
    scene.wait_for_line("stopped.log", "waiting for S3")
    restore.terminate()
    expect(restore.wait(WAIT_SECONDS_MAX) == 4, "a signal did not end the wait")
    scene.wait_for_line("importer.log", "waiting for S3 .*SlowDown")
    gateway.fault = lambda _: None
    expect(importer.wait_until_serving().client.llen("list") == 3, "the import did not outlast the throttling")


def large_objects_have_checksums_and_an_outage_is_no_damage(scene: Scene) -> None:
    def object_lock(request: Request) -> Fault | None:
        checksum = base64.b64encode(hashlib.sha256(request.body).digest()).decode()
        is_refused = request.method == "PUT" and request.headers["x-amz-checksum-sha256"] != checksum
        return (400, "InvalidRequest") if is_refused else None

    node, gateway = scene.node(), scene.gateway
    node.client.set("large", random.randbytes(9 * MIB))
    node.client.save()
    gateway.fault = object_lock
    without = {**gateway.variables, "AWS_REQUEST_CHECKSUM_CALCULATION": "when_required"}
    output = scene.run("backup", node.name, "--to", scene.url, status=4, variables=without)
    expect("InvalidRequest" in output, output)
    scene.backup(node, "--keep", "1ms", variables=gateway.variables)
    expect(gateway.count("PUT", "partNumber=2") > 0, "there was no multipart upload")

    gateway.fault = lambda request: SLOW_DOWN if f"={8 * MIB}-" in request.headers.get("range", "") else None
    output = scene.run("check", scene.url, status=4, variables={**gateway.variables, "HOLDFAST_S3_RETRY_TIME": "0s"})
    expect("SlowDown" in output and "damage" not in output, output)


def uploads_outlast_throttling_and_need_no_bulk_delete(scene: Scene) -> None:
    timeout = (400, "RequestTimeout")
    faults = {"partNumber=2": [SLOW_DOWN] * 7 + [timeout], "manifest": [timeout], "/log/": [timeout]}

    def fault(request: Request) -> Fault | None:
        if "?delete" in request.path:
            return (501, "NotImplemented")
        due = [left for text, left in faults.items() if left and text in request.path and request.method == "PUT"]
        return due[0].pop() if due else None

    node, gateway = scene.node(), scene.gateway
    node.client.set("large", random.randbytes(9 * MIB))
    node.client.save()
    write(node, 1)
    gateway.fault = fault
    scene.run("backup", node.name, "--to", scene.url, "--keep", "1ms", variables=gateway.variables)
    expect(not any(faults.values()), f"faults were not met: {faults}")
    expect(gateway.count("DELETE", "/uploads/") == 1, "the upload began again, or left its marker")
    scene.expect_backup_equals(node)


def a_run_that_follows_replaces_lost_objects(scene: Scene) -> None:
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


def an_emptied_prefix_is_filled_again(scene: Scene) -> None:
    node = scene.node()
    write(node, 3)
    follower = scene.follow(node, "--interval", "50ms")
    follower.send_signal(signal.SIGSTOP)
    for key in scene.s3.keys(scene.prefix):
        scene.s3.request("DELETE", key)
    follower.send_signal(signal.SIGCONT)
    scene.wait_for_line("follow-node.log", "(?s)uploading what the node still has.*up to date")
    scene.stop(follower)
    scene.expect_backup_equals(node)


def one_run_uploads_and_seldom_writes_the_manifest(scene: Scene) -> None:
    nodes, gateway = scene.cluster("node"), scene.gateway
    write(nodes[0], 1)
    runs = {node: scene.follow(node, "--interval", "200ms", variables=gateway.variables) for node in nodes[:2]}

    def last_uploads() -> list[str]:
        write(nodes[0], 1)
        return [request.path for request in gateway.requests if request.method == "PUT"][-12:]

    def standing_by() -> list[Node]:
        logs = {node: scene.log(f"follow-{node.name}.log") for node in runs}
        return [node for node, log in logs.items() if log.rfind("standing by") > log.rfind("taking over")]

    wait_for(lambda: all("/log/" in path for path in last_uploads()), "twelve chunks without a manifest")
    standby = runs.pop(wait_for(standing_by, "a run that stands by")[0])
    runs.popitem()[1].kill()
    nodes[0].client.set("after", "the takeover")
    wait_for(lambda: "the takeover" in scene.run("history", scene.url, "after"), "the takeover")
    scene.stop(standby)
    scene.expect_backup_equals(nodes[0])


def a_log_that_diverges_after_the_last_manifest_is_refused(scene: Scene) -> None:
    node = scene.node()
    write(node, 1)
    node.kill()
    shutil.copytree(node.directory, scene.directory / "copy")
    node.launch()
    copy = Node(scene, "copy", []).launch().wait_until_serving()
    follower = scene.follow(node.wait_until_serving())
    node.client.set("side", "original")
    wait_for(lambda: "original" in scene.run("history", scene.url, "side"), "the upload")
    follower.kill()
    write(copy, 3)
    expect("diverged" in scene.run("backup", copy.name, "--to", scene.url, status=4), "the copy was accepted")


def a_lost_chunk_that_no_manifest_names_is_noticed(scene: Scene) -> None:
    node, scene.url = scene.node(), "backup"
    manifest = scene.directory / "backup/holdfast-manifest"
    write(node, 1)
    node.client.save()
    scene.backup(node)
    older = manifest.read_bytes()
    write(node, 3)
    scene.backup(node, "--chunk-bytes", "1")
    manifest.write_bytes(older)
    scene.run("check", scene.url)
    sorted(scene.directory.glob("backup/log/*"))[-2].unlink()
    expect("missing" in scene.run("check", scene.url, status=1), "check does not miss the chunk")
    scene.run("restore", scene.url, status=4)
    scene.run("trial", scene.url, status=4)
    expect(not manifest.with_name("holdfast-trial").exists(), "a failed trial was recorded")
    scene.backup(node)
    scene.expect_backup_equals(node)


def the_node_publishes_the_state_of_its_backup(scene: Scene) -> None:
    port, gateway = next_port(), scene.gateway
    node = scene.node("--http-port", str(port))

    def get(path: str) -> str:
        with OPENER.open(f"http://127.0.0.1:{port}/{path}", timeout=WAIT_SECONDS_MAX) as response:
            return response.read().decode()

    def metrics() -> dict[str, float]:
        samples = re.findall(r"^holdfast_backup_(\w+) (\S+)", get("metrics"), re.MULTILINE)
        return {name: float(value) for name, value in samples}

    def is_idle_and_current() -> bool:
        now = metrics()
        return now.get("stale") == 0 and now.get("newest_entry_age_seconds", 0) > now["lag_seconds"] + 1

    write(node, 3)
    expect(not metrics(), "a node without a backup reports one")
    follower = scene.follow(node, "--interval", "50ms", variables=gateway.variables)
    wait_for(is_idle_and_current, "an idle node's backup to be current")
    expect(0 < metrics()["earliest_timestamp_seconds"] <= metrics()["latest_timestamp_seconds"], "there is no range")
    expect("trial_age_seconds" not in metrics(), "there was no trial yet")
    scene.run("trial", scene.url)
    wait_for(lambda: "trial_age_seconds" in metrics(), "the age of the trial")
    gateway.fault = lambda _: (403, "AccessDenied")
    wait_for(lambda: metrics()["failing"] == 1, "the failure")
    gateway.fault = lambda _: None
    wait_for(lambda: metrics()["failing"] == 0, "the recovery")

    gateway.fault = lambda _: (400, "ExpiredToken")
    expect(follower.wait(WAIT_SECONDS_MAX) == 4, "an expired token did not end the run")
    wait_for(lambda: "AWS_SESSION_TOKEN has expired" in get("status.json"), "the reason")
    before = metrics()
    wait_for(lambda: metrics()["lag_seconds"] > before["lag_seconds"], "the lag to grow")
    follower = scene.follow(node, "--interval", "50ms")
    wait_for(lambda: metrics()["failing"] == 0, "the next run")
    expect(metrics()["errors_total"] >= before["errors_total"] >= 2, "the errors were not counted")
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


def an_empty_disk_does_not_replace_a_database_that_has_a_backup(scene: Scene) -> None:
    options = ["--holdfast-backup-location", scene.url]
    node = scene.node(*options)
    write(node, 3)
    scene.backup(node)
    node.kill()
    node.launch().wait_until_serving()
    expect(Node(scene, "new", options).launch().process.wait(WAIT_SECONDS_MAX) != 0, "the node has started")
    scene.wait_for_line("new.log", "has a backup")
    recovered = Node(scene, "new", [*options, "--import", scene.url]).launch().wait_until_serving()
    expect(recovered.client.llen("list") == 3, "the backup was not imported")
    scene.gateway.fault = lambda _: (403, "AccessDenied")
    scene.environment.update(scene.gateway.variables)
    Node(scene, "unsure", options).launch()
    scene.wait_for_line("unsure.log", "cannot be checked for a backup")


def changed_credentials_reach_running_programs(scene: Scene) -> None:
    """The settings appear and change as a mounted Secret does, while the environment keeps old credentials."""
    settings, gateway = scene.directory / "backup.env", scene.gateway
    current = {name: scene.environment[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}

    def replace(variables: dict[str, str]) -> None:
        settings.with_suffix(".next").write_text("".join(f"{name}='{value}'\n" for name, value in variables.items()))
        settings.with_suffix(".next").replace(settings)

    node = scene.node()
    write(node, 3)
    revoked = dict.fromkeys(current, "revoked")
    scene.environment.update({**revoked, **gateway.variables, "AWS_SHARED_CREDENTIALS_FILE": str(settings)})
    gateway.fault = lambda request: (400, "ExpiredToken") if "=revoked/" in request.headers["authorization"] else None
    replace(revoked)
    follower = scene.spawn([scene.doctor, "backup", node.name, "--to", scene.url, "--follow", "--interval", "50ms"], "follow.log")
    scene.wait_for_line("follow.log", "ExpiredToken.*retrying")
    replace(current)
    scene.wait_for_line("follow.log", "up to date")
    scene.stop(follower)

    settings.unlink()
    scene.environment.setdefault(KEY_FILE, "absent.key")
    members = [Node(scene, f"new{number}", ["--holdfast-backup-location", scene.url]) for number in (1, 2)]
    members[0].join(members)
    members[0].launch()
    scene.wait_for_line("new1.log", "cannot be checked for a backup.*ExpiredToken")
    replace(current)
    scene.wait_for_line("new1.log", "has a backup")


def an_unusable_credentials_file_gets_one_warning(scene: Scene) -> None:
    node, settings = scene.node(), scene.directory / "backup.env"
    write(node, 1)
    scene.environment["AWS_SHARED_CREDENTIALS_FILE"] = str(settings)
    for text, count in (("set -a\nAWS_ACCESS_KEY_ID=a\n", 1), ("BACKUP_TO=a\n", 0)):
        settings.write_text(text)
        output = scene.run("backup", node.name, "--to", scene.url)
        expect(output.count("warning: AWS_SHARED_CREDENTIALS_FILE") == count, output)


def an_import_does_not_do_without_its_key(scene: Scene) -> None:
    scene.environment.pop(KEY_FILE, None)
    node, scene.url = scene.node(), "backup"
    write(node, 1)
    scene.backup(node)
    scene.environment[KEY_FILE] = "absent.key"
    _refused_import(scene, Node(scene, "new", ["--import", scene.url]).launch(), "absent.key")


def the_uploader_follows_a_node_that_returns_or_moves(scene: Scene) -> None:
    node, scene.url, configuration = scene.node(), "backup", scene.directory / "node.conf"
    write(node, 1)
    node.kill()
    configuration.write_text("dir node\ninclude for-the-node-only.conf\n")
    # With this interval the writes below leave no ten idle rounds.
    follower = scene.spawn([scene.doctor, "backup", "node.conf", "--to", scene.url, "--follow", "--interval", "200ms"], "follow.log")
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


def the_trial_compares_a_node_that_has_no_uploader(scene: Scene) -> None:
    node, scene.url = scene.node(), "backup"
    write(node, 1)
    scene.backup(node)
    clock = SteppingClock(scene.directory)
    clock.set(120)
    scene.run("trial", scene.url, "--node", node.name, variables=clock.environment())
    write(node, 1)
    output = scene.run("trial", scene.url, "--node", node.name, status=1, variables=clock.environment())
    expect("has newer writes" in output, output)
    clock.set(-3600)
    scene.run("trial", scene.url, "--node", node.name, variables=clock.environment())
    Node(scene, "other", []).launch().wait_until_serving()
    (scene.directory / "empty").mkdir()
    (scene.directory / "remains").mkdir()
    (scene.directory / "remains/backup-status").touch()
    for directory, status, text in (
        ("other", 1, "holds another database"),
        ("remains", 3, "neither a data directory"),
        ("empty", 0, "not compared"),
        ("absent", 0, "not compared"),
    ):
        output = scene.run("trial", scene.url, "--node", directory, status=status)
        expect(text in output, output)


def _refused_import(scene: Scene, node: Node, pattern: str) -> None:
    expect(node.process.wait(WAIT_SECONDS_MAX) == 1, f"{node.name} has imported")
    scene.wait_for_line(f"{node.name}.log", pattern)


def _two_generations(scene: Scene) -> list[str]:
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


def a_leftover_import_does_not_beat_a_newer_backup(scene: Scene) -> None:
    location = _two_generations(scene)
    shutil.copy(scene.directory / "restored.rdb", scene.directory / "copied.rdb")
    for number, source in enumerate(["first", "snapshot.rdb", "restored.rdb", "copied.rdb"]):
        _refused_import(scene, Node(scene, f"old{number}", [*location, "--import", source]).launch(), f"is newer than {source}")
    _refused_import(scene, Node(scene, "old0", location).launch(), "has a backup")
    scene.run("restore", "first", "--output", "fresh.rdb")
    end = re.findall(r"latest restorable moment: (\S+)", scene.run("check", "first"))[0]
    for name, flags, balance in [
        ("old0", [f"{scene.url}/"], b"250"),
        ("timed", ["first", "--import-time", end], b"100"),
        ("fresh", ["fresh.rdb"], b"100"),
    ]:
        node = Node(scene, name, [*location, "--import", *flags]).launch().wait_until_serving()
        expect(node.client.get("balance") == balance, f"{name} has another balance")
        node.kill()
    scene.gateway.fault = lambda _: (403, "AccessDenied")
    scene.environment.update(scene.gateway.variables)
    Node(scene, "unsure", [*location, "--import", "first"]).launch().wait_until_serving()
    scene.wait_for_line("unsure.log", "cannot be checked; importing regardless")


def a_leftover_import_does_not_beat_the_backup_of_another_member(scene: Scene) -> None:
    location = _two_generations(scene)
    nodes = [Node(scene, f"new{number}", options) for number, options in enumerate([["--import", "first"], [], location], 1)]
    for node in nodes:
        node.join(nodes)
        node.launch()
    _refused_import(scene, nodes[0], "of node 3 is newer than first")
    nodes[1].kill()
    nodes[1].extra += ("--import", scene.url)
    nodes[1].launch()
    expect(nodes[2].wait_until_serving().client.get("balance") == b"250", "the newer backup was not imported")


CHECKS = [
    a_leftover_import_does_not_beat_a_newer_backup,
    a_leftover_import_does_not_beat_the_backup_of_another_member,
    an_empty_disk_does_not_replace_a_database_that_has_a_backup,
    changed_credentials_reach_running_programs,
    an_unusable_credentials_file_gets_one_warning,
    an_import_does_not_do_without_its_key,
    the_uploader_follows_a_node_that_returns_or_moves,
    the_trial_compares_a_node_that_has_no_uploader,
    reads_outlast_throttling_and_stalls,
    large_objects_have_checksums_and_an_outage_is_no_damage,
    uploads_outlast_throttling_and_need_no_bulk_delete,
    a_run_that_follows_replaces_lost_objects,
    an_emptied_prefix_is_filled_again,
    one_run_uploads_and_seldom_writes_the_manifest,
    a_log_that_diverges_after_the_last_manifest_is_refused,
    a_lost_chunk_that_no_manifest_names_is_noticed,
    the_node_publishes_the_state_of_its_backup,
]
