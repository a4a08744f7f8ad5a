"""MULTI and WATCH, and what Holdfast adds to them: ATOMIC, ASSERT, ONCE and change streams."""

from collections.abc import Iterator

from ..commands import VALUE, Command, bulk, names
from ..steps import Numbered, Repeat, Step, baseline, rows
from ..table import SMALL, Baseline, Row, Scale, Section, Sections
from .clients import crowd


def sections(scale: Scale) -> Sections:
    for n in (SMALL, scale(10_000)):
        yield _multi(n)
    for n in (SMALL, scale.clients(2000)):
        steps = {"INCR of a key that all watch": "INCR hot", "WATCH of a key that all watch": "WATCH hot; UNWATCH"}
        yield Section("transactions", n, rows(steps), prepare=crowd(n, lambda _: "WATCH hot"))
    for n in scale.tenfold(10_000):
        yield _atomic(n)
        yield _once(n)
        yield _change_stream(n)


def _multi(n: int) -> Section:
    steps: dict[str, Step] = {
        "MULTI of INCRs": lambda: ["MULTI", *names("INCR k", n), "EXEC"],
        "MULTI of GETs": lambda: ["MULTI", *names("GET k", n), "EXEC"],
        "WATCH and EXEC": lambda: [["WATCH", *names("k", n)], "MULTI", "INCR x", "EXEC"],
        "MULTI and DISCARD": lambda: ["MULTI", *names("INCR k", n), "DISCARD"],
    }
    return Section("transactions", n, rows(steps), lambda: names("INCR k", n))


def _hash(key: str, n: int) -> Iterator[Command]:
    return bulk(f"HSET {key}", ((f"f{i}", i) for i in range(n)))


def _sorted_set(key: str, n: int) -> Iterator[Command]:
    return bulk(f"ZADD {key}", ((i, f"m{i}") for i in range(n)))


def _atomic(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from _hash("h", n)
        yield from _sorted_set("z", n)
        yield from bulk("RPUSH l", names("m", n))
        yield from bulk("SADD s", names("m", n))
        yield from (f"XADD x {i + 1}-0 a {i}" for i in range(n))
        yield from ("XGROUP CREATE x g 0", f"XREADGROUP GROUP g c COUNT {n // 2} STREAMS x >")
        yield from (f"SET v {'x' * 10 * n}", f"BF.RESERVE bf 0.01 {10 * n}", "TS.CREATE t")
        yield from bulk("TS.MADD", (("t", i + 1, i % 77) for i in range(n)))

    # In a step's text, @ tells the keys and members of the baseline from those of the row.
    writes = {
        "INCR": "INCR n",
        "HINCRBY": "HINCRBY h f<r> 1",
        "HSET and HDEL": "HSET h x 1; HDEL h x",
        "HEXPIRE": "HEXPIRE h 9999 FIELDS 1 f<r>",
        "ZINCRBY": "ZINCRBY z 1 m<r>",
        "ZADD and ZPOPMIN": "ZADD z -1 x; ZPOPMIN z",
        "ZADD and ZREMRANGEBYSCORE": "ZADD z -1 x; ZREMRANGEBYSCORE z -1 -1",
        "LMOVE": "LMOVE l l LEFT RIGHT",
        "LPUSH and LTRIM": "LPUSH l x; LTRIM l 1 -1",
        "LPUSH and LREM": "LPUSH l x; LREM l 1 x",
        "LSET": "LSET l 0 y",
        "SADD and SPOP": "SADD s @<i>; SPOP s",
        "XADD": "XADD x * a 1",
        "XADD MAXLEN": f"XADD x MAXLEN ~ {2 * n} * a 1",
        "XREADGROUP": "XADD x * a 1; XREADGROUP GROUP g c COUNT 1 STREAMS x >",
        "XACK": "XACK x g <r>-0",
        "XDEL": "XDEL x <r>-0",
        "APPEND": "APPEND v x",
        "SETBIT": "SETBIT v <r> 1",
        "EXPIRE": "EXPIRE z 99999<i>",
        "RENAME": "RENAME s s2; RENAME s2 s",
        "BF.ADD": "BF.ADD bf @<i>",
        "TS.ADD": "TS.ADD t * 1 ON_DUPLICATE LAST",
    }
    table = [
        Row(
            f"ATOMIC with {name}",
            Repeat(f"MULTI; ATOMIC; {step.replace('@', 'atomic')}; EXEC", count_max=512),
            Baseline("plain MULTI", Repeat(f"MULTI; {step.replace('@', 'plain')}; EXEC", count_max=512)),
        )
        for name, step in writes.items()
    ]
    table += rows(
        {"ASSERT": "MULTI; INCR n; ASSERT n GET GE 0; EXEC"}, baseline("plain MULTI", "MULTI; INCR n; GET n; EXEC")
    )
    table += rows(
        {"ATOMIC of many keys, per key": lambda: ["MULTI", "ATOMIC", *names("INCR k", n // 10), "EXEC"]},
        baseline("plain MULTI", lambda: ["MULTI", *names("INCR k", n // 10), "EXEC"]),
        per=n // 10,
    )
    return Section("atomic", n, table, fill)


def _once(n: int) -> Section:
    large_set = f"SET w {'x' * n}"
    table = [
        Row("ONCE", Repeat("ONCE o<i> 60000 INCR n"), baseline("INCR and SET PX", "INCR n; SET p<i> 1 PX 60000")),
        Row("ONCE again", Repeat("ONCE same 60000 INCR n"), baseline("GET", "GET n")),
        Row(
            "ONCE of a large SET, per kB",
            Repeat(Numbered(lambda step: f"ONCE large{step} 60000 {large_set}"), count_max=64),
            Baseline("SET", Repeat(large_set, count_max=64)),
            per=n / 1000,
        ),
        Row("INCRBYDECIMAL", Repeat("INCRBYDECIMAL decimal 0.25"), baseline("INCR", "INCR n")),
    ]
    return Section("atomic", n, table)


def _change_stream(n: int) -> Section:
    """The rule captures the keys that begin with `c:`."""

    def fill() -> Iterator[Command]:
        for prefix in ("c:", "plain:"):
            yield from _hash(f"{prefix}large", n)
            yield from _hash(f"{prefix}small", n // 100)
            yield from _sorted_set(f"{prefix}z", n)
        yield "CHANGES CREATE feed PREFIX c: VALUES BOTH MAXLEN 10000"

    writes = {
        "SET": f"SET c:<r> {VALUE}",
        "HINCRBY in a hash of n/100": "HINCRBY c:small f1 1",
        "HINCRBY in a hash of n": "HINCRBY c:large f1 1",
        "ZINCRBY": "ZINCRBY c:z 1 m1",
    }
    outbox = "XADD outbox MAXLEN ~ 10000 * op put key k"
    table = [
        Row(name, Repeat(step), baseline("uncaptured, with an XADD", f"{step.replace('c:', 'plain:')}; {outbox}"))
        for name, step in writes.items()
    ]
    return Section("changes", n, table, fill)
