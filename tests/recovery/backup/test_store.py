"""The checks. Each gets a scene of its own."""

import http.server
import json
import os
import random
import shutil
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import redis
from harness import expect
from seaweedfs import KEY_ID, SECRET
from servers.polling import wait_for

MIB = 1 << 20
PAGE_OBJECTS = 1000
LIBRARY = "#!lua name=ledger\nredis.register_function('answer', function() return 42 end)"


def write(node, count):
    """One log entry for each write."""
    for _ in range(count):
        node.client.rpush("list", random.randbytes(8))


def paged_listings_and_merges(scene):
    node = scene.node()
    # These names sort before the chunks, which then lie on both sides of a page boundary.
    padding = [f"log/0-{number}-2-3.log.zst" for number in range(PAGE_OBJECTS - 30)]
    foreign = {f"{scene.prefix}{name}" for name in ("notes.txt", "bases/mine.rdb", *padding)}
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: scene.s3.request("PUT", key), foreign))
    write(node, 70)
    scene.backup(node, "--chunk-bytes", "1")
    expect(len(scene.s3.keys(f"{scene.prefix}log/")) > PAGE_OBJECTS + 30, "the listing has only one page")
    scene.run("check", scene.url)
    merging = scene.backup(node)
    expect(merging["chunks_uploaded"] == 0 and merging["chunks_merged"] >= 70, f"chunks were overlooked: {merging}")
    expect(len(scene.s3.keys(scene.prefix)) < len(foreign) + 10, "merged chunks were not deleted")
    scene.expect_backup_equals(node)
    write(node, 3)
    expect(scene.backup(node, "--keep", "1ms")["objects_expired"] > 0, "nothing expired")
    scene.expect_backup_equals(node)
    expect(foreign <= set(scene.s3.keys(scene.prefix)), "foreign objects were deleted")


def killed_and_cut_multipart_uploads(scene):
    node = scene.node()
    for number in range(20):
        node.client.set(f"large:{number}", random.randbytes(MIB))
    node.client.save()
    scene.proxy.stall_after_bytes = 12 * MIB
    # With this retention the backup starts at the base, not at entry 1.
    command = [scene.doctor, "backup", node.name, "--to", scene.url, "--keep", "1ms"]
    upload = scene.spawn(command, "killed.log", scene.through_proxy)
    wait_for(scene.proxy.stalled.is_set, "the second part")
    upload.kill()
    upload.wait()
    expect(scene.s3.unfinished_uploads(scene.prefix), "no multipart upload was under way")
    expect(not scene.s3.keys(f"{scene.prefix}bases/"), "half a base has a name")

    scene.proxy.stall_after_bytes, scene.proxy.cut_every_bytes = None, 13 * MIB
    report = scene.backup(node, "--keep", "1ms", variables=scene.through_proxy)
    expect(scene.proxy.cuts > 0, "no connection was cut")
    expect(report["bases_uploaded"] == 1 and report["leftovers_removed"] == 1, f"{report}")
    left = scene.s3.unfinished_uploads(scene.prefix) + scene.s3.keys(f"{scene.prefix}uploads/")
    expect(not left, f"leftovers: {left}")
    scene.expect_backup_equals(node)


def following_across_outages_and_restarts(scene):
    node = scene.node()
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


def following_a_replaced_directory(scene):
    node = scene.node()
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
    expect(follower.returncode == 4 and "diverged" in scene.log("follow-node.log"), "the older copy was accepted")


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
    node.process.send_signal(signal.SIGSTOP)
    os.waitpid(node.process.pid, os.WUNTRACED)
    shutil.copytree(node.directory, scene.directory / "older")
    node.process.send_signal(signal.SIGCONT)
    write(node, 20)


def following_a_directory_that_is_replaced_between_two_rounds(scene):
    node = scene.node("--wal-segment-bytes", "1mb")
    write(node, 3)
    copy_and_write(scene, node)
    follower = scene.follow(node, "--interval", "1s")
    follower.send_signal(signal.SIGSTOP)
    diverge(scene, node)
    follower.send_signal(signal.SIGCONT)
    wait_for(lambda: follower.poll() is not None, "the refusal")
    expect(follower.returncode == 4 and "has diverged" in scene.log("follow-node.log"), "the older copy was accepted")
    scene.run("restore", scene.url, "--output", "restored.rdb")
    expect(b"diverged" not in (scene.directory / "restored.rdb").read_bytes(), "the backup has writes of both logs")


def following_a_directory_that_is_replaced_after_the_last_upload(scene):
    node = scene.node("--wal-segment-bytes", "1mb")
    write(node, 3)
    follower = scene.follow(node, "--interval", "1s")
    follower.send_signal(signal.SIGSTOP)
    copy_and_write(scene, node)
    diverge(scene, node)
    node.client.set("last", "the end")
    follower.send_signal(signal.SIGCONT)
    wait_for(lambda: "the end" in scene.run("history", scene.url, "last"), "the upload")
    scene.stop(follower)
    scene.expect_backup_equals(node)


def following_to_an_unmounted_volume(scene):
    node, scene.url, volume = scene.node(), "volume", scene.directory / "volume"
    write(node, 1)
    follower = scene.follow(node, "--interval", "50ms")
    volume.rename(scene.directory / "unmounted")
    wait_for(lambda: write(node, 1) or "disappeared" in scene.log("follow-node.log"), "an error")
    expect(not volume.exists(), "a new backup was begun")
    (scene.directory / "unmounted").rename(volume)
    scene.stop(follower)
    scene.expect_backup_equals(node)


def damaged_objects(scene):
    node = scene.node()
    write(node, 3)
    node.client.save()
    write(node, 3)
    scene.backup(node, "--chunk-bytes", "1")
    chunks = scene.s3.keys(f"{scene.prefix}log/")
    for key in (scene.s3.keys(f"{scene.prefix}bases/")[0], chunks[1], chunks[-1]):
        intact = scene.s3.request("GET", key)
        for damaged in (b"", intact[:-1], intact[:-9] + bytes([intact[-9] ^ 1]) + intact[-8:]):
            scene.s3.request("PUT", key, damaged)
            expect(key in scene.run("check", scene.url, status=1), f"check does not name {key}")
        scene.s3.request("DELETE", key)
        expect("missing" in scene.run("check", scene.url, status=1), f"check does not miss {key}")
        scene.backup(node, "--chunk-bytes", "1")
    scene.expect_backup_equals(node)
    scene.s3.request("PUT", f"{scene.prefix}holdfast-backup", b"holdfast-backup 4\n")
    expect("newer" in scene.run("check", scene.url, status=3), "a newer format is not called so")


def credentials(scene):
    requests = []

    class Metadata(http.server.BaseHTTPRequestHandler):
        """Stands in for EC2's instance metadata service."""

        def do_GET(self):
            requests.append(self.path)
            role = {"AccessKeyId": KEY_ID, "SecretAccessKey": SECRET, "Token": "", "Expiration": "2999-01-01T00:00:00Z"}
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(role).encode() if self.path.endswith("/role") else b"role")

        do_PUT = do_GET

        def log_message(self, *_):
            pass

    node = scene.node()
    write(node, 1)
    backup = ("backup", node.name, "--to", scene.url)
    with http.server.HTTPServer(("127.0.0.1", 0), Metadata) as metadata:
        threading.Thread(target=metadata.serve_forever, daemon=True).start()
        none = {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}
        none["AWS_METADATA_ENDPOINT"] = f"http://127.0.0.1:{metadata.server_port}"
        for arguments in (backup, (*backup, "--follow"), ("check", scene.url), ("restore", scene.url)):
            expect("AWS_ACCESS_KEY_ID" in scene.run(*arguments, status=4, variables=none), "no advice")
        expect(not requests, f"the metadata service was asked: {requests}")
        scene.run(*backup, variables={**none, "HOLDFAST_INSTANCE_CREDENTIALS": "yes"})
        expect(requests, "the metadata service was not asked")
        metadata.shutdown()
    output = scene.run(*backup, status=4, variables={"AWS_SECRET_ACCESS_KEY": "a-wrong-secret"})
    expect("SignatureDoesNotMatch" in output and "a-wrong-secret" not in output, output)
    expect("NoSuchBucket" in scene.run("check", "s3://no-such-bucket/x", status=4), "a missing bucket is not named")
    expect("no backup" in scene.run("check", f"{scene.url}/elsewhere", status=4), "an empty prefix is a backup")


def tls(scene):
    node = scene.node()
    write(node, 1)
    https = {"AWS_ENDPOINT_URL": f"https://127.0.0.1:{scene.s3.tls_port}"}
    scene.backup(node, variables={**https, "AWS_CA_BUNDLE": str(scene.s3.certificate)})
    expect("certificate" in scene.run("check", scene.url, status=4, variables=https), "an unknown server is trusted")
    # Plain HTTP needs no root certificates on the machine.
    scene.run("check", scene.url, variables={"SSL_CERT_FILE": "absent", "SSL_CERT_DIR": "absent"})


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


def all_disks_lost(scene):
    """Returns how many seconds of acknowledged writes were missing."""
    nodes = scene.cluster("old")
    nodes[0].client.function_load(LIBRARY)
    nodes[0].client.execute_command("ACL", "SETUSER", "clerk", "on", ">password", "+@read", "~*")
    writer = Writer(nodes[0])

    def write_more(count):
        goal = len(writer.times) + count
        wait_for(lambda: len(writer.times) >= goal, "writes")

    # All nodes upload at once, and then the third continues alone.
    followers = [scene.follow(node, "--interval", "100ms") for node in nodes[:2]]
    write_more(50)
    nodes[1].client.save()
    write_more(50)
    scene.backup(nodes[2])
    followers[0].kill()
    uploaded = len(writer.times)
    scene.stop(followers[1])
    follower = scene.follow(nodes[2])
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
    expect(restored == list(range(len(restored))), "the restored writes are not a prefix")
    expect(len(restored) >= uploaded, f"only {len(restored)} writes are back")
    expect(client.fcall("answer", 0) == 42, "the function is missing")
    expect("clerk" in client.acl_users(), "the user is missing")
    refusal = scene.run("backup", nodes[0].name, "--to", scene.url, status=4)
    expect("another cluster" in refusal, refusal)
    lost = writer.times[len(restored) :]
    seconds = lost[-1] - lost[0] if lost else 0
    return f"{len(lost)} of {len(writer.times)} acknowledged writes are missing, the last {seconds:.2f} s"


CHECKS = [
    paged_listings_and_merges,
    credentials,
    tls,
    damaged_objects,
    killed_and_cut_multipart_uploads,
    following_across_outages_and_restarts,
    following_a_replaced_directory,
    following_a_directory_that_is_replaced_between_two_rounds,
    following_a_directory_that_is_replaced_after_the_last_upload,
    following_to_an_unmounted_volume,
    all_disks_lost,
]
