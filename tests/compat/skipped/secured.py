"""TLS: redis-py, redis-cli, redis-benchmark and a redis-server that follows, each as its users start it, with certificates
that `openssl` makes here. Caller: `__main__.py`."""

import contextlib
import pathlib
import shutil
import ssl
import subprocess
import tempfile

import redis

from place import Place, error_of, expect, expect_like, stat, wait_for
from servers import flavour_of, free_port

_FIRST_PORT = 7900


class Certificates:
    """An authority, and a certificate that it has signed for `localhost`, as files."""

    def __init__(self, directory):
        self.directory = pathlib.Path(directory)
        self.authority, self.certificate, self.key = (str(self.directory / name) for name in ("ca.crt", "tls.crt", "tls.key"))
        self._run("req -x509 -days 2 -subj /CN=Authority -keyout ca.key -out ca.crt", new_key=True)
        self._run("req -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout tls.key -out tls.csr", new_key=True)
        (self.directory / "tls.ext").write_text("subjectAltName = DNS:localhost\n")
        self._run("x509 -req -days 2 -in tls.csr -CA ca.crt -CAkey ca.key -CAcreateserial -extfile tls.ext -out tls.crt")

    def _run(self, words, new_key=False):
        kind = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"] if new_key else []
        subprocess.run(["openssl", *words.split(), *kind], cwd=self.directory, check=True, capture_output=True)

    def options(self):
        """What a server is started with."""
        return (
            *("--tls-cert-file", self.certificate),
            *("--tls-key-file", self.key),
            *("--tls-ca-cert-file", self.authority),
        )

    def words(self):
        """The same for redis-cli and redis-benchmark."""
        return ["--tls", "--cert", self.certificate, "--key", self.key, "--cacert", self.authority]


@contextlib.contextmanager
def _secured(place, *options):
    """A server that speaks TLS, with its certificates and its port for it."""
    with tempfile.TemporaryDirectory() as directory:
        certificates = Certificates(directory)
        port = free_port(_FIRST_PORT, 20)
        with place.server("--tls-port", str(port), *certificates.options(), *options) as (_, link):
            yield certificates, port, link


def _client(certificates, port, **options):
    """A redis-py client over TLS, with a certificate unless told otherwise."""
    settings = {
        "ssl_ca_certs": certificates.authority,
        "ssl_certfile": certificates.certificate,
        "ssl_keyfile": certificates.key,
        "lib_name": None,
        "lib_version": None,
        "socket_timeout": 30,
        **options,
    }
    return redis.Redis(host="localhost", port=port, ssl=True, **settings)


def redis_py_over_tls(place):
    """Values of all sizes, pipelines, messages, blocking commands and passwords."""
    with _secured(place) as (certificates, port, link):
        client = _client(certificates, port)
        for size in (0, 1, 16_383, 16_384, 16_385, 1_000_000, 10_000_000):
            value = bytes(range(256)) * (size // 256 + 1)
            client.set("k", value[:size])
            expect(client.get("k") == value[:size], True, f"a value of {size} bytes")
        pipe = client.pipeline(transaction=False)
        for number in range(10_000):
            pipe.rpush("l", number)
        expect(pipe.execute()[-1], 10_000, "a pipeline")
        expect(len(client.lrange("l", 0, -1)), 10_000, "a long reply")
        heard = client.pubsub(ignore_subscribe_messages=True)
        heard.subscribe("c")
        expect(wait_for(lambda: link.publish("c", "m") == 1), True, "a subscriber")
        expect(wait_for(lambda: (heard.get_message() or {}).get("data") == b"m"), True, "a message")
        expect(client.blpop("none", timeout=1), None, "a command that waits")
        link.config_set("requirepass", "secret")
        expect_like(error_of(_client(certificates, port), "PING"), "*Authentication required*", "no password")
        expect(_client(certificates, port, password="secret").ping(), True, "the password")


def certificates_decide(place):
    """`tls-auth-clients` says who needs one; a client finds out a server of another authority."""
    none = {"ssl_certfile": None, "ssl_keyfile": None}
    with _secured(place) as (certificates, port, link), tempfile.TemporaryDirectory() as directory:
        other = Certificates(directory)
        expect_like(error_of(_client(certificates, port, **none), "PING"), "closed: *", "no certificate")
        expect_like(error_of(_client(certificates, port, ssl_ca_certs=other.authority), "PING"), "closed: *", "a false server")
        link.config_set("tls-auth-clients", "optional")
        expect(_client(certificates, port, **none).ping(), True, "no certificate where it is optional")
        foreign = {"ssl_certfile": other.certificate, "ssl_keyfile": other.key}
        expect_like(error_of(_client(certificates, port, **foreign), "PING"), "closed: *", "a foreign certificate")
        link.config_set("tls-auth-clients", "no")
        expect(_client(certificates, port, **foreign).ping(), True, "a foreign certificate that nobody asks for")
        for option in ("tls-cert-file", "tls-key-file", "tls-ca-cert-file"):
            expect_like(error_of(link, "CONFIG", "SET", option, "/none"), "*Unable to update TLS*", option)
        expect(_client(certificates, port).ping(), True, "the old files")


def versions_are_chosen(place):
    """`tls-protocols` leaves others out."""
    with _secured(place, "--tls-protocols", "TLSv1.2") as (certificates, port, link):
        old, new = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
        expect(_client(certificates, port, ssl_min_version=old).ping(), True, "TLS 1.2")
        expect_like(error_of(_client(certificates, port, ssl_min_version=new), "PING"), "closed: *", "TLS 1.3")
        link.config_set("tls-protocols", "TLSv1.2 TLSv1.3")
        expect(_client(certificates, port, ssl_min_version=new).ping(), True, "TLS 1.3, allowed meanwhile")


def tools_of_redis_over_tls(place):
    """redis-cli and redis-benchmark, with their own options."""
    with _secured(place) as (certificates, port, _):

        def run(tool, *words):
            command = [tool, "-h", "localhost", "-p", str(port), *certificates.words(), *words]
            return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout

        expect(run("redis-cli", "SET", "k", "v").strip(), "OK", "redis-cli")
        expect(run("redis-cli", "GET", "k").strip(), "v", "redis-cli")
        measured = run("redis-benchmark", "-t", "set,get", "-n", "2000", "-P", "16", "--csv")
        expect(measured.count("\n"), 3, f"lines of redis-benchmark in {measured!r}")


def a_redis_server_follows_over_tls(place):
    """With `tls-replication` it connects to the TLS port."""
    if shutil.which("redis-server") is None:
        raise AssertionError("a peer is missing: redis-server (Debian: redis-server)")
    with _secured(place) as (certificates, port, link):
        link.set("k", "x" * 3_000_000)
        options = (*certificates.options(), "--tls-replication", "yes")
        with Place(flavour_of("redis-server")).server(*options, mode="volatile") as (_, follower):
            follower.replicaof("localhost", port)
            expect(wait_for(lambda: stat(follower, "replication", "master_link_status") == "up", 30), True, "the link is up")
            link.set("mark", "1")
            expect(wait_for(lambda: follower.get("mark") == "1", 30), True, "the follower has the mark")
            expect(follower.strlen("k"), 3_000_000, "a large value")


def a_redis_server_is_followed_over_tls(place):
    """`tls-replication` holds for REPLICAOF, too."""
    with _secured(place, "--tls-replication", "yes") as (certificates, _, link):
        port = free_port(_FIRST_PORT, 20)
        options = ("--tls-port", str(port), "--repl-diskless-sync-delay", "0", *certificates.options())
        with Place(flavour_of("redis-server")).server(*options, mode="volatile") as (_, primary):
            link.replicaof("localhost", port)
            for size in (3_000_000, 2_000_000):
                primary.set("k", "x" * size)
                expect(primary.wait(1, 20_000), 1, "replicas that have it")
                expect(wait_for(lambda: stat(link, "replication", "master_link_status") == "up"), True, "the link is up")
                expect(link.strlen("k"), size, "a large value")


def keys_move_over_tls(place):
    """MIGRATE speaks TLS with `tls-cluster`, and needs nobody's name to be right."""
    with _secured(place, "--tls-cluster", "yes") as (certificates, _, link):
        port = free_port(_FIRST_PORT, 20)
        options = ("--tls-port", str(port), *certificates.options())
        with Place(flavour_of("redis-server")).server(*options, mode="volatile") as (_, target):
            for key, value in (("small", "v"), ("large", "x" * 3_000_000)):
                link.set(key, value)
                link.execute_command("MIGRATE", "127.0.0.1", port, key, 0, 20_000)
                expect(target.get(key) == value, True, f"the {key} value there")
                expect(link.get(key), None, f"the {key} value here")


TESTS = [
    redis_py_over_tls,
    certificates_decide,
    versions_are_chosen,
    tools_of_redis_over_tls,
    a_redis_server_follows_over_tls,
    a_redis_server_is_followed_over_tls,
    keys_move_over_tls,
]
