"""Streams and their consumer groups."""

from collections.abc import Iterator

from ..commands import Command, bulk, names, shuffled
from ..steps import Repeat, Step, restore, rows
from ..table import SMALL, Row, Scale, Section, Sections
from .generic import consuming_rows, deleting_rows, generic_rows


def sections(scale: Scale) -> Sections:
    large = scale(100_000)
    yield _streams(SMALL, [])
    yield _streams(large, _removing_rows(large))
    yield _many_groups(large)


def _stream(key: str, n: int) -> Iterator[Command]:
    return (f"XADD {key} {i + 1}-0 user u{i % 977} amount {i}" for i in range(n))


def _streams(n: int, further: list[Row]) -> Section:
    """All entries of `p` are pending, two of them for the consumer `other`."""

    def fill() -> Iterator[Command]:
        yield from _stream("a", n)
        yield "COPY a p"
        yield "XGROUP CREATE a g $"
        yield "XGROUP CREATE p g 0"
        yield f"XREADGROUP GROUP g c COUNT {n - 2} STREAMS p >"
        yield "XREADGROUP GROUP g other STREAMS p >"

    steps = {
        "XRANGE of all": "XRANGE a - +",
        "XREVRANGE of the last": "XREVRANGE a + - COUNT 1",
        "XREVRANGE of all": "XREVRANGE a + -",
        "XRANGE 5 from the middle": "XRANGE a <r> + COUNT 5",
        "XREAD": "XREAD COUNT 5 STREAMS a <r>",
        "XINFO STREAM": "XINFO STREAM p",
        "XINFO STREAM FULL": "XINFO STREAM p FULL",
        "XINFO GROUPS": "XINFO GROUPS p",
        "XINFO CONSUMERS": "XINFO CONSUMERS p g",
        "XPENDING summary": "XPENDING p g",
        "XPENDING 10": "XPENDING p g <r> + 10",
        "XPENDING of a small consumer": "XPENDING p g - + 10 other",
        "XPENDING IDLE, none": "XPENDING p g IDLE 9999999 - + 10",
        "XREADGROUP of the history": "XREADGROUP GROUP g c COUNT 5 STREAMS p 0",
        "XREADGROUP of a small history": "XREADGROUP GROUP g other COUNT 5 STREAMS p 0",
        "XAUTOCLAIM, none idle": "XAUTOCLAIM p g c 9999999 0 COUNT 100",
        "XAUTOCLAIM 100": "XAUTOCLAIM p g c 0 <r> COUNT 100",
        "XCLAIM": "XCLAIM p g c 0 <r>-0",
        "COPY with pending": "COPY p d REPLACE",
        "DUMP with pending": "DUMP p",
        "MEMORY USAGE with pending": "MEMORY USAGE p",
    }
    job = "XADD p 9999999-<i> a 1; XREADGROUP GROUP g c COUNT 1 STREAMS p >; XACK p g 9999999-<i>"
    table = [
        *rows(steps),
        Row("RESTORE with pending", restore("p")),
        *generic_rows(lambda key: _stream(key, n)),
        *further,
        Row("XADD, XREADGROUP and XACK", Repeat(job)),
        Row("XADD with an exact MAXLEN", Repeat(f"XADD a MAXLEN {n} * user u amount 1")),
    ]
    return Section("streams", n, table, fill)


def _removing_rows(n: int) -> list[Row]:
    def of_a_fifth(head: str) -> Step:
        return lambda: bulk(head, (f"{i + 1}-0" for i in shuffled(n)[: n // 5]), 100)

    of_entries = {
        "XREADGROUP of all": "XGROUP SETID d g 0; XREADGROUP GROUP g c STREAMS d >",
        "XDEL of a fifth": of_a_fifth("XDEL d"),
        "XTRIM MINID half": f"XTRIM d MINID {n // 2}",
    }
    of_pending = {
        "XACK of a fifth": of_a_fifth("XACK d g"),
        "XGROUP DELCONSUMER": "XGROUP DELCONSUMER d g c",
        "XGROUP DESTROY": "XGROUP DESTROY d g",
    }
    return deleting_rows() + consuming_rows(of_entries) + consuming_rows(of_pending, source="p")


def _many_groups(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from _stream("a", n)
        yield from (f"XGROUP CREATE a {group} 0" for group in names("g", 1000))
        yield from (f"XGROUP CREATECONSUMER a g0 {consumer}" for consumer in names("c", 5000))

    steps = {
        "XINFO of 1,000 groups": "XINFO GROUPS a",
        "XADD with 1,000 groups": f"XADD a MAXLEN {n} * a 1",
        "XREADGROUP among 5,000 consumers": "XREADGROUP GROUP g0 c4000 COUNT 1 STREAMS a >",
        "XPENDING among 5,000 consumers": "XPENDING a g0",
    }
    return Section("streams", n, rows(steps), fill)
