"""Opening and keeping connections, TLS, and the HTTP port."""

import contextlib
import functools
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator

from servers import web
from servers.polling import wait_for

from ..commands import Command, bulk, names, pack
from ..pipe import Pipe
from ..steps import Repeat, idle_second, rows
from ..table import Baseline, Measure, Row, Scale, Section, Sections, Unit
from ..testbed import Testbed, start
from .clients import crowd

_USER = "ACL SETUSER app on >pw ~* +@all"
_KEYS = {"RSA 2048": "rsa:2048", "P-256": "ec -pkeyopt ec_paramgen_curve:P-256"}
_PAGES = ("/health", "/ready", "/metrics", "/status.json", "/")


def sections(scale: Scale) -> Sections:
    table = [
        Row("connect, AUTH, SELECT, GET, close", functools.partial(_plain_visits, count=scale(300))),
        Row("idle for a second", idle_second),
        *rows({"INFO clients": "INFO clients"}),
    ]
    yield Section("connections", 0, table, lambda: _USER)
    yield _many(scale.clients(10_000))
    for name, key in _KEYS.items():
        yield Section("connections", 0, _handshakes(name, scale(100)), lambda: _USER, start=_tls_node(key))
    yield Section("connections", 0, _tls_traffic(scale), start=_tls_node(_KEYS["P-256"]))
    for n in scale.tenfold(10_000):
        yield _http(n, clients_count=min(n // 100, 5000), requests_count=scale(100))


def _visit(client: Pipe) -> None:
    for command in ("AUTH app pw", "SELECT 1", "GET cart"):
        client.command(*command.split())


def _plain_visits(bed: Testbed, count: int) -> float:
    before = bed.micros()
    for _ in range(count):
        with contextlib.closing(Pipe(bed.port)) as client:
            _visit(client)
    return (bed.micros() - before) / count


def _many(n: int) -> Section:
    """Each row opens its own connections, because the limit on open files allows them for one system at a time."""

    def open_all(bed: Testbed) -> None:
        for _ in range(n):
            bed.connect().command("PING")

    def close_all(bed: Testbed) -> None:
        bed.disconnect_others()
        wait_for(lambda: bed.count("clients", "connected_clients") == 1, "the end of the connections")

    @contextlib.contextmanager
    def opened(bed: Testbed) -> Iterator[float]:
        try:
            yield bed.cost_of(lambda: open_all(bed))
        finally:
            close_all(bed)

    def opening(bed: Testbed) -> float:
        with opened(bed) as micros:
            return micros

    def beside(measure: Measure) -> Measure:
        def measure_beside(bed: Testbed) -> float:
            with opened(bed):
                return measure(bed)

        return measure_beside

    def memory(bed: Testbed) -> float:
        time.sleep(1)  # The peers shrink the buffers of idle clients.
        return bed.resident_growth(bed.empty_resident_bytes)

    table = [
        Row("idle connection, memory", beside(memory), per=n, unit=Unit.BYTES),
        Row("open and PING", opening, per=n),
        Row("idle for a second", beside(idle_second)),
        Row("GET beside idle connections", beside(Repeat("GET a", depth=1))),
        Row("CLIENT LIST", beside(Repeat("CLIENT LIST"))),
        Row("INFO clients", beside(Repeat("INFO clients"))),
        Row("CLIENT KILL by id", beside(Repeat("CLIENT KILL ID 99999999"))),
        Row("close", beside(lambda bed: bed.cost_of(lambda: close_all(bed))), per=n),
    ]
    return Section("connections", n, table)


def _tls_node(key_kind: str) -> Callable[[Testbed], None]:
    def start_tls_node(bed: Testbed) -> None:
        key, certificate = str(bed.new_path()), str(bed.new_path())
        request = f"openssl req -x509 -nodes -subj /CN=localhost -newkey {key_kind}".split()
        subprocess.run([*request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
        files = ("--tls-key-file", key, "--tls-cert-file", certificate, "--tls-ca-cert-file", certificate)
        node = bed.new_node(*files, "--tls-auth-clients", "no")
        node.extra += ("--tls-port", str(node.tls_port))
        bed.serve_from([start(node)])

    return start_tls_node


def _context(version: ssl.TLSVersion) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.maximum_version = version
    # Machines differ in their defaults, and P-384 costs several times as much.
    context.set_ecdh_curve("X25519" if version is ssl.TLSVersion.TLSv1_3 else "prime256v1")
    return context


def _handshakes(key_name: str, count: int) -> list[Row]:
    def visits(version: ssl.TLSVersion, *, resumes: bool = False) -> Measure:
        def measure(bed: Testbed) -> float:
            context, ticket, resumed_count = _context(version), None, 0
            before = bed.micros()
            for _ in range(count):
                with contextlib.closing(Pipe(bed.nodes[0].tls_port)) as client:
                    client.link = link = context.wrap_socket(client.link, session=ticket)
                    _visit(client)
                    resumed_count += bool(link.session_reused)
                    ticket = link.session if resumes else None
            if resumes and resumed_count < count / 2:
                raise RuntimeError(f"only {resumed_count} of {count} sessions were resumed")
            return bed.micros() - before

        return measure

    return [
        Row(f"TLS 1.3 handshake, {key_name}", visits(ssl.TLSVersion.TLSv1_3), per=count),
        Row(f"TLS 1.2 handshake, {key_name}", visits(ssl.TLSVersion.TLSv1_2), per=count),
        Row(f"TLS 1.3 resumed, {key_name}", visits(ssl.TLSVersion.TLSv1_3, resumes=True), per=count),
    ]


def _tls_traffic(scale: Scale) -> list[Row]:
    idle_count = scale.clients(300)

    def connect(bed: Testbed) -> Pipe:
        client = bed.connect(bed.nodes[0].tls_port)
        client.link = _context(ssl.TLSVersion.TLSv1_3).wrap_socket(client.link)
        client.command("PING")
        return client

    def memory(bed: Testbed) -> float:
        before = bed.resident_bytes()
        for _ in range(idle_count):
            connect(bed)
        return bed.resident_growth(before)

    def flow(verb: str, length: int, depth: int, count: int) -> Measure:
        def measure(bed: Testbed) -> float:
            write: Command = ["SET", "v", "x" * length]
            client, pipeline = connect(bed), pack([write if verb == "SET" else "GET v"] * depth)
            bed.run([write])
            before = bed.micros()
            for _ in range(count):
                client.pump(pipeline)
            return (bed.micros() - before) / (count * depth)

        return measure

    return [
        Row("TLS idle connection, memory", memory, per=idle_count, unit=Unit.BYTES),
        Row("TLS SET 16 KB", flow("SET", 16_000, depth=16, count=scale(80))),
        Row("TLS GET 100 B", flow("GET", 100, depth=16, count=scale(300))),
        Row("TLS GET 16 KB", flow("GET", 16_000, depth=16, count=scale(80))),
        Row("TLS GET 1 MB", flow("GET", 1_000_000, depth=1, count=scale(20))),
    ]


def _http(n: int, clients_count: int, requests_count: int) -> Section:
    """Each request has a connection of its own, as those of probes do. The node has n keys and n/100 clients."""

    def start_http_node(bed: Testbed) -> None:
        node = bed.new_node()
        node.enable_http()
        bed.serve_from([start(node)])

    def requests(request: Callable[[Testbed], object]) -> Measure:
        return lambda bed: bed.cost_of(lambda: [request(bed) for _ in range(requests_count)])

    def page(path: str) -> Measure:
        return requests(lambda bed: web.get(bed.nodes[0].http_port, path))

    info = Baseline("connect and INFO everything", requests(lambda bed: bed.nodes[0].call("INFO", "everything")))
    table = [Row(f"GET {path}", page(path), info, per=requests_count) for path in _PAGES]
    return Section(
        "http",
        n,
        table,
        lambda: bulk("MSET", ((key, 1) for key in names("k", n))),
        crowd(clients_count, lambda _: "PING"),
        start=start_http_node,
    )
