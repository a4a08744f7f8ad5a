"""Bytes per key, or per entry of a stream, as used_memory and as resident memory tell. Caller: `__main__.py`.

The figure is the larger of used_memory and resident memory / 1.15, each minus the empty server's:
an allocator that hides its waste gains nothing.
"""

import time
from contextlib import closing
from dataclasses import dataclass
from typing import Callable, Iterator

from servers import Flavour, Server
from servers.wire import Wire, encode
from servers.wire import load as wire_load

RESIDENT_SHARE = 1.15


@dataclass(frozen=True)
class Row:
    """One kind of data, what it may cost, and how it is loaded."""

    name: str
    keys: int
    limit: int
    commands: Callable
    per_batch: int = 1000
    # A command that a peer may lack.
    needs: str | None = None


def _strings(count):
    form = b"*3\r\n$3\r\nSET\r\n$14\r\nkey:%010d\r\n$32\r\n%032d\r\n"
    return (form % (number, number) for number in range(count))


def _sessions(count):
    form = b"*5\r\n$3\r\nSET\r\n$40\r\nsession:%032d\r\n$320\r\n%0320d\r\n$2\r\nEX\r\n$5\r\n86400\r\n"
    return (form % (number, number) for number in range(count))


def _hashes(count):
    fields = b"".join(b"$3\r\nf%02d\r\n$16\r\n%%016d\r\n" % field for field in range(5))
    form = b"*12\r\n$4\r\nHSET\r\n$12\r\nhash:%07d\r\n" + fields
    return (form % (number, *[number * 5 + field for field in range(5)]) for number in range(count))


def _sorted_sets(members):
    def pair(member, score):
        score = b"%d" % score
        return b"$%d\r\n%s\r\n$11\r\nm%010d\r\n" % (len(score), score, member)

    def commands(count):
        # 64 different sets of members: as good as a new one for each key, and quick to make.
        bodies = []
        for kind in range(64):
            pairs = ((kind * members + n, (kind * 7919 + n * 104_729) % 10_000) for n in range(members))
            bodies.append(b"".join(pair(member, score) for member, score in pairs))
        head = b"*%d\r\n$4\r\nZADD\r\n$12\r\nzset:%%07d\r\n" % (2 + 2 * members)
        return (head % number + bodies[number % 64] for number in range(count))

    return commands


def _stream(count):
    head = b"*9\r\n$4\r\nXADD\r\n$6\r\nstream\r\n$%d\r\n%s\r\n"
    fields = b"$6\r\nsensor\r\n$5\r\n%05d\r\n$11\r\ntemperature\r\n$5\r\n%02d.%02d\r\n$5\r\nstate\r\n$2\r\nok\r\n"
    for number in range(count):
        # Ten entries a millisecond, on average.
        text = b"%d-%d" % (1_700_000_000_000 + number // 10, number % 10)
        yield (head + fields) % (len(text), text, number * 7919 % 100_000, number % 90 + 10, number * 31 % 100)


def _journals(entries_count: int) -> Callable[[int], Iterator[bytes]]:
    def commands(count: int) -> Iterator[bytes]:
        # The appends go to the streams in turn.
        for number in range(count * entries_count):
            reference = f"{number * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}"
            fields = f"account acct:{number * 7919 % 100_000} amount {number * 31 % 99_999} currency EUR ref {reference}"
            yield encode("XADD", f"j:{number % count}", f"{1_700_000_000_000 + 3 * number}-0", *fields.split())

    return commands


def _json_sessions(count: int) -> Iterator[bytes]:
    form = (
        b'{"id":"%032d","user":{"id":1%06d,"name":"Ada Lovelace","email":"user%07d@example.com",'
        b'"roles":["customer","beta"]},"ip":"203.0.113.57",'
        b'"agent":"Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0","locale":"en-GB",'
        b'"created":1798000000,"seen":1798000420,"views":17,"mfa":true,'
        b'"cart":[{"sku":"A-1042","count":2,"price":19.99},{"sku":"B-2077","count":1,"price":5.5}]}'
    )
    for number in range(count):
        yield encode("JSON.SET", f"session:{number:032}", "$", form % (number, number, number))


ROWS = [
    Row("5 M strings of 32 B", 5_000_000, 90, _strings),
    Row("2 M sessions with a TTL", 2_000_000, 450, _sessions),
    Row("1 M hashes of 5 fields", 1_000_000, 185, _hashes),
    Row("100 k sorted sets of 50", 100_000, 958, _sorted_sets(50), 100),
    Row("50 k sorted sets of 200", 50_000, 12_000, _sorted_sets(200), 50),
    # So small that the server's fixed buffers are a third of the resident figure.
    Row("1 M stream entries of 3", 1_000_000, 25, _stream),
    Row("200 k streams of 5", 200_000, 600, _journals(5)),
    Row("500 k JSON sessions, 405 B", 500_000, 690, _json_sessions, needs="JSON.SET"),
]


@dataclass
class Weight:
    """used_memory and resident memory, in bytes."""

    used: int
    resident: int


def weigh(server):
    """Both figures of a running server, now."""
    wire = Wire(server.port)
    text = wire.command("INFO", "memory").decode()
    wire.close()
    used = next(int(line.split(":")[1]) for line in text.splitlines() if line.startswith("used_memory:"))
    return Weight(used, server.status_kib("VmRSS") * 1024)


def is_supported(row: Row, flavour: Flavour) -> bool:
    """Whether a server has the command that a row needs."""
    if row.needs is None:
        return True
    with Server(flavour) as server, closing(Wire(server.port)) as wire:
        wire.link.sendall(encode(row.needs))
        return b"unknown command" not in wire.line()


def measure(row, flavour, scale=1.0):
    """Bytes per key: judged, by used_memory, by resident memory; and the seconds that loading took."""
    count = max(1000, int(row.keys * scale))
    with Server(flavour, mode="volatile" if flavour.volatile else "durable") as server:
        empty = weigh(server)
        began = time.monotonic()
        wire_load(server.port, row.commands(count), row.per_batch)
        seconds = time.monotonic() - began
        # Tables that grow in steps and buffers that are kept for a moment come to rest.
        time.sleep(3)
        full = weigh(server)
        used, resident = (full.used - empty.used) / count, (full.resident - empty.resident) / count
        return max(used, resident / RESIDENT_SHARE), used, resident, seconds
