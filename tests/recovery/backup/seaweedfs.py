"""A SeaweedFS server on loopback, and the few S3 requests with which the tests look into it."""

import contextlib
import fcntl
import hashlib
import hmac
import http.client
import itertools
import os
import shutil
import subprocess
import time
from urllib.parse import quote
from xml.etree import ElementTree

from servers import free_port, target_directory
from servers.polling import wait_for

KEY_ID = "holdfast-test-key"
SECRET = "holdfast-test-secret"
REGION = "us-east-1"
BUCKET = "backups"
SELF_SIGNED = (
    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem -subj /CN=s3"
    " -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE"
)
# Clear of the fixed ports of other suites, which share the network with this server unless the tests run as root.
_ports = itertools.count(9821)


def next_port():
    """A free port that no earlier call has returned."""
    while True:
        with contextlib.suppress(RuntimeError):
            return free_port(next(_ports), 1)


def program():
    """`weed` from the PATH, or from where `.ci/run` installs it."""
    path = f"{os.environ['PATH']}:{target_directory() / 'seaweedfs' / 'bin'}"
    found = shutil.which("weed", path=path)
    assert found, "SeaweedFS is missing: put `weed` on the PATH, or let .ci/run install it"
    return found


def grpc_port():
    """A port that no other SeaweedFS has, even in another network namespace.

    SeaweedFS also connects its parts by sockets in /tmp, which it names after these ports.
    """
    while True:
        port = next_port()
        lock = os.open(f"/tmp/seaweedfs-{port}.lock", os.O_RDONLY | os.O_CREAT)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(lock)
        else:
            return port


class SeaweedFS:
    def __init__(self, directory):
        self.port = next_port()
        command = [program(), "server", "-s3", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
        command += ["-master.telemetry=false", "-master.peers=none", "-volume.max=32", "-volume.minFreeSpace=0"]
        command += ["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0"]
        command += [f"-s3.port={self.port}", f"-s3.port.grpc={grpc_port()}"]
        self.tls_port, self.certificate = next_port(), directory / "cert.pem"
        subprocess.run(SELF_SIGNED.split(), cwd=directory, capture_output=True, check=True)
        command += [f"-s3.port.https={self.tls_port}", "-s3.cert.file=cert.pem", "-s3.key.file=key.pem"]
        for part in ("master", "volume", "filer"):
            command += [f"-{part}.port={next_port()}", f"-{part}.port.grpc={grpc_port()}"]
        credentials = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
        with open(directory / "weed.log", "wb") as log:
            self.process = subprocess.Popen(command, cwd=directory, env=credentials, stdout=log, stderr=log)

    def wait_until_ready(self):
        def put(key, body):
            wait_for(lambda: self.request("PUT", key, body) is not None, "S3", tolerated=(OSError, AssertionError))

        wait_for(self._create_bucket, "the bucket")
        put("ready", b"yes")
        # It holds later writes back until its master has led for 15 s, which would use up a test's time limits.
        put("volumes", bytes(100_000))

    def _create_bucket(self):
        """Whether it exists now. A request that failed during the start may have created it."""
        try:
            self.request("PUT")
        except AssertionError as refusal:
            return "BucketAlready" in str(refusal)
        return True

    def kill(self):
        self.process.kill()
        self.process.wait()

    def request(self, method, key="", body=b"", query=None):
        """Sends a request with Signature Version 4, and returns the response's body."""
        path = quote(f"/{BUCKET}/{key}".rstrip("/"))
        arguments = "&".join(f"{name}={quote(value, safe='')}" for name, value in sorted((query or {}).items()))
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = {"host": f"127.0.0.1:{self.port}", "x-amz-content-sha256": digest, "x-amz-date": now}
        names, scope = ";".join(headers), f"{now[:8]}/{REGION}/s3/aws4_request"
        lines = [method, path, arguments, *(f"{name}:{value}" for name, value in headers.items()), "", names, digest]
        signed = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256("\n".join(lines).encode()).hexdigest()])
        signature = f"AWS4{SECRET}".encode()
        for part in (*scope.split("/"), signed):
            signature = hmac.digest(signature, part.encode(), "sha256")
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={KEY_ID}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        )
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(method, f"{path}?{arguments}", body, headers)
            response = connection.getresponse()
            content = response.read()
        finally:
            connection.close()
        assert response.status < 300, f"{method} {path}: {response.status} {content!r}"
        return content

    def keys(self, prefix):
        found, query = [], {"list-type": "2", "prefix": prefix}
        while True:
            page = ElementTree.fromstring(self.request("GET", query=query))
            found += [key.text for key in page.iterfind("{*}Contents/{*}Key")]
            if page.findtext("{*}IsTruncated") != "true":
                return found
            query["continuation-token"] = page.findtext("{*}NextContinuationToken")

    def unfinished_uploads(self, prefix):
        page = ElementTree.fromstring(self.request("GET", query={"uploads": ""}))
        return [key.text for key in page.iterfind("{*}Upload/{*}Key") if key.text.startswith(prefix)]
