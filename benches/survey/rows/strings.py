"""Large values, bitmaps and HyperLogLogs."""

import random
from collections.abc import Iterator

from ..commands import VALUE, Command, bulk, names, text
from ..steps import Numbered, Repeat, Step, restore, rows
from ..table import Row, Scale, Section, Sections

_SET_AND_GET = "redis.call('SET', KEYS[1], ARGV[1]) return #redis.call('GET', KEYS[1])"


def sections(scale: Scale) -> Sections:
    for length in sorted({16_000, scale(1_000_000), scale(10_000_000)}):
        yield _values(length)
    lcs = {"LCS": "LCS a b", "LCS LEN": "LCS a b LEN", "LCS IDX": "LCS a b IDX"}
    yield Section("strings", 1000, rows(lcs), lambda: [["MSET", "a", text(1000), "b", text(1000)]])
    for length in (100, scale(4_000_000)):
        yield _bitmaps(length)
    yield _hyperloglogs(100, target="new<i>")
    yield _hyperloglogs(scale(100_000), target="h2")


def _values(n: int) -> Section:
    steps: dict[str, Step] = {
        "SET": lambda: [["SET", "d", text(n)]],
        "HSET and HGET": lambda: [["HSET", "h", "f", text(n)], "HGET h f"],
        "LPUSH and RPOP": lambda: [["LPUSH", "l", text(n)], "RPOP l"],
        "XADD MAXLEN": lambda: [["XADD", "x", "MAXLEN", 2, "*", "f", text(n)]],
        "EVAL that sets and gets": lambda: [["EVAL", _SET_AND_GET, 1, "d", text(n)]],
        "SET in MULTI": lambda: ["MULTI", ["SET", "d", text(n)], "EXEC"],
        "GET": "GET a",
        "GETRANGE of 100": "GETRANGE a 5000 5099",
        "SETRANGE": "SETRANGE a <r> x",
        "SETRANGE and GETRANGE": "SETRANGE a <r> x; GETRANGE a 0 9",
        "GETEX": "GETEX a EX 1000",
        "EXPIRE": "EXPIRE a 2000",
        "COPY": "COPY a d REPLACE",
        "DUMP": "DUMP a",
        "DUMP of random bytes": "DUMP r",
        "RENAME": "RENAME a y; RENAME y a",
    }
    table = [*rows(steps), Row("RESTORE", restore("a")), Row("APPEND", Repeat(f"APPEND a {VALUE}"))]
    return Section("strings", n, table, lambda: [["SET", "a", text(n)], ["SET", "r", random.randbytes(n)]])


def _bitmaps(n: int) -> Section:
    def fill() -> list[Command]:
        return [*(["SET", key, random.randbytes(n)] for key in "abc"), f"SETBIT zeros {8 * n - 1} 1"]

    steps = {
        "BITCOUNT": "BITCOUNT a",
        "BITCOUNT of a range of bits": "BITCOUNT a 3 -3 BIT",
        "BITPOS": "BITPOS zeros 1",
        "BITOP AND": "BITOP AND d a b",
        "BITOP XOR of 3": "BITOP XOR d a b c",
        "BITOP NOT": "BITOP NOT d a",
        "GETBIT": "GETBIT a <r>",
        "BITFIELD INCRBY": "BITFIELD a OVERFLOW SAT INCRBY u8 <r> 1 GET i16 8",
        "SETBIT at the end of a new key": f"SETBIT e {n} 1; DEL e",
    }
    return Section("bits", n, rows(steps), fill)


def _hyperloglogs(n: int, target: str) -> Section:
    """`target` is the key that gets 100 elements in each step."""

    def fill() -> Iterator[Command]:
        for key in names("h", 7):
            yield from bulk(f"PFADD {key}", names(f"{key}:", n))

    def add_100(step: int) -> list[Command]:
        return [["PFADD", target.replace("<i>", str(step)), *names(f"{step}:", 100)]]

    keys = " ".join(names("h", 7))
    table = [
        *rows({"PFCOUNT of 7": f"PFCOUNT {keys}", "PFMERGE of 7": f"PFMERGE d {keys}", "PFCOUNT": "PFCOUNT h0"}),
        Row("PFADD and PFCOUNT", Repeat("PFADD h1 n<i>; PFCOUNT h1", count_max=64)),
        Row("PFADD of 100", Repeat(Numbered(add_100), count_max=256)),
    ]
    return Section("bits", n, table, fill)
