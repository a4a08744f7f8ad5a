"""Runs rows on all servers in turn. Caller: `__main__.py`.

Durable rows start the servers afresh for each round, on empty directories of one file system, and
never run them at the same time. Rows against the volatile peers keep all preloaded servers and
alternate the load.
"""

import contextlib
import subprocess
import sys
from dataclasses import dataclass, field

import disk
import load
from load import VALUE
from rows import SCRIPT_SHA
from servers import Server
from servers.wire import Wire, encode
from servers.wire import load as wire_load

KEYS = 1_000_000


@dataclass
class Side:
    """All rounds of one server in one row."""

    name: str
    figures: list = field(default_factory=list)
    disks: list = field(default_factory=list)
    extra: list = field(default_factory=list)
    cpu_micros: list = field(default_factory=list)

    def run(self, server, row, requests, arguments):
        """Adds a round, with the server's CPU time per command."""
        before = server.seconds_worked()
        self.figures.append(load.run(server.port, row.clients, row.pipeline, requests, arguments, row.key_range))
        self.cpu_micros.append(1e6 * (server.seconds_worked() - before) / requests)

    @contextlib.contextmanager
    def counting_disk(self, server):
        """Notes what the server's disk does meanwhile, where the kernel tells."""
        before = disk.read(server.directory)
        yield
        after = disk.read(server.directory)
        if before and after:
            self.disks.append(after.since(before))


def durable_row(row, flavours, rounds, scale):
    """Alternates fresh durable servers; returns their sides."""
    sides = [Side(flavour.name) for flavour in flavours]
    requests = max(row.clients * row.pipeline, int(row.requests * scale))
    for _ in range(rounds):
        for flavour, side in zip(flavours, sides, strict=True):
            with Server(flavour) as server:
                preload(server.port, row.preload)
                arguments = _with_script(row, server.port)
                warm = max(row.clients * row.pipeline, requests // 20)
                load.run(server.port, row.clients, row.pipeline, warm, arguments, row.key_range)
                with side.counting_disk(server):
                    side.run(server, row, requests, arguments)
        _progress(row.name, sides)
    return sides


@contextlib.contextmanager
def _started(flavours, mode):
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(Server(flavour, mode)) for flavour in flavours]


def _with_script(row, port):
    """Loads the script that a row wants; returns its arguments."""
    if not row.script:
        return row.arguments
    wire = Wire(port)
    sha = wire.command("SCRIPT", "LOAD", row.script).decode()
    wire.close()
    return tuple(sha if word == SCRIPT_SHA else word for word in row.arguments)


def memory_rows(rows, flavours, rounds, scale):
    """GETs on preloaded keys against the peer without persistence; yields (row, sides)."""
    with _started(flavours, "volatile") as servers:
        for server in servers:
            preload_strings(server.port)
        for row in rows:
            sides = [Side(flavour.name) for flavour in flavours]
            for _ in range(rounds):
                for server, side in zip(servers, sides, strict=True):
                    hits = _hits(server.port)
                    requests = int(row.requests * scale)
                    side.run(server, row, requests, row.arguments)
                    side.extra.append(_hits(server.port, hits))
                _progress(row.name, sides)
            yield row, sides


def preload(port, what):
    """What a row meets: a stream with a group, places within a degree, strings, or a board of 100,000."""
    if what == "stream":
        # XADD answers in two lines, which `wire_load` would take for two replies.
        text = "for n = 1, 10000 do redis.call('XADD', 'stream', (ARGV[1] * 10000 + n) .. '-1', 'one', n, 'two', ARGV[2]) end return 1"
        wire_load(port, (encode("EVAL", text, 0, part, VALUE) for part in range(30)), per_batch=1)
        wire_load(port, [encode("XGROUP", "CREATE", "stream", "workers", "0")])
    elif what == "places":
        places = ((13 + number * 7919 % 10_007 / 10_007, 38 + number * 104_729 % 10_009 / 10_009) for number in range(10_000))
        wire_load(port, (encode("GEOADD", "places", east, north, f"place:{number}") for number, (east, north) in enumerate(places)))
    elif what == "strings":
        preload_strings(port)
    elif what == "board":
        wire_load(port, (encode("ZADD", "board", number * 7919 % 100_003, f"member:{number}") for number in range(100_000)))


def preload_strings(port, count=KEYS):
    """Keys named as redis-benchmark names them, so that each GET hits."""
    wire_load(port, (encode("SET", f"key:{number:012d}", VALUE) for number in range(count)))


def _hits(port, before=None):
    """Keyspace hits and misses, or the share of hits since `before`."""
    stats = info(port, "stats")
    now = int(stats.get("keyspace_hits", 0)), int(stats.get("keyspace_misses", 0))
    if before is None:
        return now
    hits, misses = now[0] - before[0], now[1] - before[1]
    return hits / (hits + misses) if hits + misses else 0.0


def info(port, section):
    """One section of INFO as a dictionary."""
    wire = Wire(port)
    text = wire.command("INFO", section).decode()
    wire.close()
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)


def get_during_set(flavours, rounds, scale):
    """GETs by 4 clients while 50 clients SET at pipeline 16; `extra` holds the SETs' rates."""
    sides = [Side(flavour.name) for flavour in flavours]
    for _ in range(rounds):
        for flavour, side in zip(flavours, sides, strict=True):
            with Server(flavour) as server:
                preload_strings(server.port, KEYS // 10)
                background = load.Background(server.port, 50, 16, ("SET", f"key:{'__rand_int__'}", VALUE))
                try:
                    probe = ("GET", "key:__rand_int__")
                    trial = load.run(server.port, 4, 1, 1000, probe, KEYS // 10)
                    # As many GETs as take about three seconds, so that rare delays are met on both sides.
                    requests = max(1000, int(trial.rps * 3 * scale))
                    with side.counting_disk(server):
                        figures = load.run(server.port, 4, 1, requests, probe, KEYS // 10)
                finally:
                    rate = background.end()
                side.figures.append(figures)
                side.extra.append(rate)
        _progress("GET during SET", sides)
    return sides


def many_connections(flavours, rounds, scale, clients=10_000):
    """SETs from 10,000 connections; raises when one is refused."""
    sides = [Side(flavour.name) for flavour in flavours]
    for _ in range(rounds):
        for flavour, side in zip(flavours, sides, strict=True):
            with Server(flavour) as server:
                requests = max(clients * 3, int(200_000 * scale))
                with side.counting_disk(server):
                    side.figures.append(load.run(server.port, clients, 1, requests, ("SET", "key:__rand_int__", VALUE)))
        _progress("10000 connections", sides)
    return sides


def big_zset(flavours, rounds, scale):
    """ZRANK, and ZADD of a new score, among 1 M members; yields (command, sides). `extra` holds how much slower than among
    10,000 members that is."""
    member = "m:__rand_int__"
    with _started(flavours, "durable") as servers:
        for server in servers:
            for key, count in (("small", 10_000), ("big", KEYS)):
                commands = (encode("ZADD", key, number * 7919 % count, f"m:{number:012d}") for number in range(count))
                wire_load(server.port, commands)
        for command, *words in (("ZRANK", member), ("ZADD", "__rand_int__", member)):
            sides = [Side(flavour.name) for flavour in flavours]
            for _ in range(rounds):
                for server, side in zip(servers, sides, strict=True):
                    requests = int(400_000 * scale)
                    small = load.run(server.port, 50, 16, requests, (command, "small", *words), 10_000)
                    with side.counting_disk(server):
                        big = load.run(server.port, 50, 16, requests, (command, "big", *words), KEYS)
                    side.figures.append(big)
                    side.extra.append(small.rps / big.rps)
                _progress(f"{command} of 1M members", sides)
            yield command, sides


def default_set(ours, scale, pipeline):
    """redis-benchmark's whole default set; the lines of its report, or an error."""
    with Server(ours) as server:
        command = ["redis-benchmark", "-p", str(server.port), "-q", "-n", str(int(100_000 * scale)), "-P", str(pipeline)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=900)
        parts = [part.strip() for part in done.stdout.replace("\r", "\n").splitlines()]
        lines = [part for part in parts if "requests per second" in part or "rror" in part]
        failed = done.returncode != 0 or "rror" in done.stdout + done.stderr or not server.alive()
        return not failed, lines + done.stderr.splitlines()


def _progress(name, sides):
    latest = [f"{side.figures[-1].rps:,.0f}" for side in sides]
    print(f"  {name}: {' | '.join(latest)}", file=sys.stderr, flush=True)
