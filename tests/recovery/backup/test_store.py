"""The S3 store: listings, multipart uploads, damage, throttling, credentials and TLS."""

import base64
import hashlib
import http.server
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor

from servers.polling import WAIT_SECONDS_MAX, wait_for

from .gateway import HALF_A_BODY, SLOW_DOWN, STALL, Fault, Request
from .scene import KEY_FILE, MIB, Node, write
from .seaweedfs import KEY_ID, SECRET

PAGE_OBJECTS = 1000


def test_chunks_on_several_pages_are_found_and_merged(scene, node):
    # These names sort before the chunks, which then lie on both sides of a page boundary.
    padding = [f"log/0-{number}-2-3.log.zst" for number in range(PAGE_OBJECTS - 30)]
    foreign = {f"{scene.prefix}{name}" for name in ("notes.txt", "bases/mine.rdb", *padding)}
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: scene.s3.request("PUT", key), foreign))
    write(node, 70)
    scene.backup(node, "--chunk-bytes", "1")
    assert len(scene.s3.keys(f"{scene.prefix}log/")) > PAGE_OBJECTS + 30, "the listing has only one page"
    scene.run("check", scene.url)
    merging = scene.backup(node)
    assert merging["chunks_uploaded"] == 0 and merging["chunks_merged"] >= 70, f"chunks were overlooked: {merging}"
    assert len(scene.s3.keys(scene.prefix)) < len(foreign) + 10, "merged chunks were not deleted"
    scene.expect_backup_equals(node)
    write(node, 3)
    assert scene.backup(node, "--keep", "1ms")["objects_expired"] > 0, "nothing expired"
    scene.expect_backup_equals(node)
    assert foreign <= set(scene.s3.keys(scene.prefix)), "foreign objects were deleted"


def test_killed_and_cut_multipart_uploads_leave_nothing(scene, node):
    for number in range(20):
        node.client.set(f"large:{number}", random.randbytes(MIB))
    node.client.save()
    scene.proxy.stall_after_bytes = 12 * MIB
    # With this retention the backup starts at the base, not at entry 1.
    command = ["backup", node.name, "--to", scene.url, "--keep", "1ms"]
    upload = scene.spawn(command, "killed.log", scene.through_proxy)
    wait_for(scene.proxy.stalled.is_set, "the second part")
    upload.kill()
    upload.wait()
    assert scene.s3.unfinished_uploads(scene.prefix), "no multipart upload was under way"
    assert not scene.s3.keys(f"{scene.prefix}bases/"), "half a base has a name"

    scene.proxy.stall_after_bytes, scene.proxy.cut_every_bytes = None, 13 * MIB
    report = scene.backup(node, "--keep", "1ms", variables=scene.through_proxy)
    assert scene.proxy.cuts > 0, "no connection was cut"
    assert report["bases_uploaded"] == 1 and report["leftovers_removed"] == 1, f"{report}"
    left = scene.s3.unfinished_uploads(scene.prefix) + scene.s3.keys(f"{scene.prefix}uploads/")
    assert not left, f"leftovers: {left}"
    scene.expect_backup_equals(node)


def test_damaged_objects_are_named_and_replaced(scene, node):
    write(node, 3)
    node.client.save()
    write(node, 3)
    scene.backup(node, "--chunk-bytes", "1")
    chunks = scene.s3.keys(f"{scene.prefix}log/")
    for key in (scene.s3.keys(f"{scene.prefix}bases/")[0], chunks[1], chunks[-1]):
        intact = scene.s3.request("GET", key)
        for damaged in (b"", intact[:-1], intact[:-9] + bytes([intact[-9] ^ 1]) + intact[-8:]):
            scene.s3.request("PUT", key, damaged)
            assert key in scene.run("check", scene.url, status=1), f"check does not name {key}"
        scene.s3.request("DELETE", key)
        assert "missing" in scene.run("check", scene.url, status=1), f"check does not miss {key}"
        scene.backup(node, "--chunk-bytes", "1")
    scene.expect_backup_equals(node)
    scene.s3.request("PUT", f"{scene.prefix}holdfast-backup", b"holdfast-backup 4\n")
    assert "newer" in scene.run("check", scene.url, status=3), "a newer format is not called so"


def test_a_lost_chunk_that_no_manifest_names_is_noticed(scene):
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
    assert "missing" in scene.run("check", scene.url, status=1), "check does not miss the chunk"
    scene.run("restore", scene.url, status=4)
    scene.run("trial", scene.url, status=4)
    assert not manifest.with_name("holdfast-trial").exists(), "a failed trial was recorded"
    scene.backup(node)
    scene.expect_backup_equals(node)


def test_reads_outlast_throttling_and_stalls(scene, node, gateway):
    write(node, 3)
    scene.backup(node)
    variables = {**gateway.variables, "AWS_TIMEOUT": "300ms"}
    for number, (fault, target, reason) in enumerate(
        [(SLOW_DOWN, "list-type", "SlowDown"), (STALL, "manifest", "timed out"), (HALF_A_BODY, "/log/", "/log/")]
    ):
        gateway.fault = lambda request, fault=fault, target=target: fault if target in request.path else None
        log = f"restore-{number}.log"
        restore = scene.spawn(["restore", scene.url], log, variables)
        scene.wait_for_line(log, f"waiting for S3 .*{reason}")
        gateway.fault = lambda _: None
        assert restore.wait(WAIT_SECONDS_MAX) == 0, f"the restore did not outlast {fault}"

    gateway.fault = lambda request: SLOW_DOWN if "/log/" in request.path else None
    scene.environment.update(gateway.variables)
    restore = scene.spawn(["restore", scene.url], "stopped.log")
    importer = Node(scene, "importer", ["--import", scene.url]).launch()
    scene.wait_for_line("stopped.log", "waiting for S3")
    restore.terminate()
    assert restore.wait(WAIT_SECONDS_MAX) == 4, "a signal did not end the wait"
    scene.wait_for_line("importer.log", "waiting for S3 .*SlowDown")
    gateway.fault = lambda _: None
    assert importer.wait_until_serving().client.llen("list") == 3, "the import did not outlast the throttling"


def test_large_objects_have_checksums_and_an_outage_is_no_damage(scene, node, gateway):
    def object_lock(request: Request) -> Fault | None:
        checksum = base64.b64encode(hashlib.sha256(request.body).digest()).decode()
        is_refused = request.method == "PUT" and request.headers["x-amz-checksum-sha256"] != checksum
        return (400, "InvalidRequest") if is_refused else None

    node.client.set("large", random.randbytes(9 * MIB))
    node.client.save()
    gateway.fault = object_lock
    without = {**gateway.variables, "AWS_REQUEST_CHECKSUM_CALCULATION": "when_required"}
    output = scene.run("backup", node.name, "--to", scene.url, status=4, variables=without)
    assert "InvalidRequest" in output, output
    scene.backup(node, "--keep", "1ms", variables=gateway.variables)
    assert gateway.count("PUT", "partNumber=2") > 0, "there was no multipart upload"

    gateway.fault = lambda request: SLOW_DOWN if f"={8 * MIB}-" in request.headers.get("range", "") else None
    output = scene.run("check", scene.url, status=4, variables={**gateway.variables, "HOLDFAST_S3_RETRY_TIME": "0s"})
    assert "SlowDown" in output and "damage" not in output, output


def test_uploads_outlast_throttling_and_need_no_bulk_delete(scene, node, gateway):
    timeout = (400, "RequestTimeout")
    faults = {"partNumber=2": [SLOW_DOWN] * 7 + [timeout], "manifest": [timeout], "/log/": [timeout]}

    def fault(request: Request) -> Fault | None:
        if "?delete" in request.path:
            return (501, "NotImplemented")
        due = [left for text, left in faults.items() if left and text in request.path and request.method == "PUT"]
        return due[0].pop() if due else None

    node.client.set("large", random.randbytes(9 * MIB))
    node.client.save()
    write(node, 1)
    gateway.fault = fault
    scene.run("backup", node.name, "--to", scene.url, "--keep", "1ms", variables=gateway.variables)
    assert not any(faults.values()), f"faults were not met: {faults}"
    assert gateway.count("DELETE", "/uploads/") == 1, "the upload began again, or left its marker"
    scene.expect_backup_equals(node)


def test_credentials_come_only_from_where_they_may(scene, node, stack):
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

    write(node, 1)
    backup = ("backup", node.name, "--to", scene.url)
    metadata = stack.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Metadata))
    threading.Thread(target=metadata.serve_forever, args=(0.05,), daemon=True).start()
    stack.callback(metadata.shutdown)
    none = {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}
    none["AWS_METADATA_ENDPOINT"] = f"http://127.0.0.1:{metadata.server_port}"
    for arguments in (backup, (*backup, "--follow"), ("check", scene.url), ("restore", scene.url)):
        assert "AWS_ACCESS_KEY_ID" in scene.run(*arguments, status=4, variables=none), "no advice"
    assert not requests, f"the metadata service was asked: {requests}"
    scene.run(*backup, variables={**none, "HOLDFAST_INSTANCE_CREDENTIALS": "yes"})
    assert requests, "the metadata service was not asked"
    output = scene.run(*backup, status=4, variables={"AWS_SECRET_ACCESS_KEY": "a-wrong-secret"})
    assert "SignatureDoesNotMatch" in output and "a-wrong-secret" not in output, output
    assert "NoSuchBucket" in scene.run("check", "s3://no-such-bucket/x", status=4), "a missing bucket is not named"
    assert "no backup" in scene.run("check", f"{scene.url}/elsewhere", status=4), "an empty prefix is a backup"


def test_changed_credentials_reach_running_programs(scene, node):
    """The settings appear and change as a mounted Secret does, while the environment keeps old credentials."""
    settings, gateway = scene.directory / "backup.env", scene.gateway
    current = {name: scene.environment[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}

    def replace(variables: dict[str, str]) -> None:
        settings.with_suffix(".next").write_text("".join(f"{name}='{value}'\n" for name, value in variables.items()))
        settings.with_suffix(".next").replace(settings)

    write(node, 3)
    revoked = dict.fromkeys(current, "revoked")
    scene.environment.update({**revoked, **gateway.variables, "AWS_SHARED_CREDENTIALS_FILE": str(settings)})
    gateway.fault = lambda request: (400, "ExpiredToken") if "=revoked/" in request.headers["authorization"] else None
    replace(revoked)
    follower = scene.spawn(["backup", node.name, "--to", scene.url, "--follow", "--interval", "50ms"], "follow.log")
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


def test_an_unusable_credentials_file_gets_one_warning(scene, node):
    settings = scene.directory / "backup.env"
    write(node, 1)
    scene.environment["AWS_SHARED_CREDENTIALS_FILE"] = str(settings)
    for text, count in (("set -a\nAWS_ACCESS_KEY_ID=a\n", 1), ("BACKUP_TO=a\n", 0)):
        settings.write_text(text)
        output = scene.run("backup", node.name, "--to", scene.url)
        assert output.count("warning: AWS_SHARED_CREDENTIALS_FILE") == count, output


def test_only_a_trusted_certificate_is_accepted(scene, node):
    write(node, 1)
    https = {"AWS_ENDPOINT_URL": f"https://127.0.0.1:{scene.s3.tls_port}"}
    scene.backup(node, variables={**https, "AWS_CA_BUNDLE": str(scene.s3.certificate)})
    assert "certificate" in scene.run("check", scene.url, status=4, variables=https), "an unknown server is trusted"
    # Plain HTTP needs no root certificates on the machine.
    scene.run("check", scene.url, variables={"SSL_CERT_FILE": "absent", "SSL_CERT_DIR": "absent"})
