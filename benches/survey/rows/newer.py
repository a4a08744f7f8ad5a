"""The commands of Redis 8.12 and Valkey 9.2. The peers lack them, so each is compared with an older one."""

from collections.abc import Iterator

from ..commands import Command, bulk, names
from ..steps import Repeat, baseline
from ..table import Row, Scale, Section, Sections

# Each name with its step, and the name and step of its baseline.
Pairs = dict[str, tuple[str, str, str]]


def sections(scale: Scale) -> Sections:
    for n in scale.tenfold(10_000):
        yield _member_ttls(n)
        yield _others(n)


def _rows(pairs: Pairs, per: float = 1) -> list[Row]:
    return [Row(name, Repeat(step), baseline(*other), per) for name, (step, *other) in pairs.items()]


def _member_ttls(n: int) -> Section:
    def fill() -> Iterator[Command]:
        for i in range(n):
            yield f"SADDEX s EX {3600 + i} MEMBERS 1 m:{i}"
            yield f"HSETEX h EX {3600 + i} FIELDS 1 m:{i} v"

    member, field = "MEMBERS 1 m:<r>", "FIELDS 1 m:<r>"
    pairs: Pairs = {
        "SADDEX": (f"SADDEX s EX 9<i>000 {member}", "HSETEX", f"HSETEX h EX 9<i>000 {field} v"),
        "SEXPIRE": (f"SEXPIRE s 8<i>000 {member}", "HEXPIRE", f"HEXPIRE h 8<i>000 {field}"),
        "SPERSIST and SEXPIRE": (
            f"SPERSIST s {member}; SEXPIRE s 7000 {member}",
            "HPERSIST and HEXPIRE",
            f"HPERSIST h {field}; HEXPIRE h 7000 {field}",
        ),
        "STTL": (f"STTL s {member}", "HTTL", f"HTTL h {field}"),
        "SISMEMBER": ("SISMEMBER s m:<r>", "HEXISTS", "HEXISTS h m:<r>"),
    }
    whole: Pairs = {"SMEMBERS": ("SMEMBERS s", "HKEYS", "HKEYS h"), "DUMP": ("DUMP s", "DUMP of a hash", "DUMP h")}
    return Section("member TTLs", n, _rows(pairs) + _rows(whole, per=n), fill)


def _others(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from bulk("RPUSH l", names("m:", n))
        yield from bulk("SADD a", names("m:", n))
        yield from bulk("SADD b", names("m:", n // 2))
        yield from bulk("ZADD z", ((i, f"m:{i}") for i in range(n)))
        yield from (f"XADD x {i + 1}-0 f {i}" for i in range(n))

    pop_and_add = ("ZPOPMIN and ZADD", "; ".join(["ZPOPMIN z; ZADD z 0 m:0"] * 2))
    ten_moves = ("10 LMOVE", "; ".join(["LMOVE l l LEFT RIGHT"] * 10))
    read_ten = ("XREAD COUNT", "XREAD COUNT 10 STREAMS x <r>")
    pairs: Pairs = {
        "LMOVEM 10": ("LMOVEM l l LEFT RIGHT COUNT 10 BULK", *ten_moves),
        "BLMOVEM 10": ("BLMOVEM l l LEFT RIGHT 0 EXACTLY 10 OBO", *ten_moves),
        "ZMOVE and back": ("ZMOVE z y MIN; ZMOVE y z MIN", *pop_and_add),
        "BZMOVE and back": ("BZMOVE z y MIN 0; BZMOVE y z MIN 0", *pop_and_add),
        "ZMOVEMEMBER and back": ("ZMOVEMEMBER z y MEMBERS 1 m:7; ZMOVEMEMBER y z MEMBERS 1 m:7", *pop_and_add),
        "ZRANGE XX": ("ZRANGE z 0 9 XX", "ZRANGE", "ZRANGE z 0 9"),
        "SISMEMBER XX": ("SISMEMBER a m:<r> XX", "SISMEMBER", "SISMEMBER a m:<r>"),
        "XREAD MAXCOUNT": ("XREAD MAXCOUNT 10 STREAMS x <r>", *read_ten),
        "XREAD MAXSIZE": ("XREAD MAXSIZE 400 STREAMS x <r>", *read_ten),
        "MOVE REPLACE": ("SET k 1; MOVE k 1 REPLACE", "RENAME", "SET k 1; RENAME k other"),
        "BLESS SET and CLEAR": (
            "BLESS SET a NO-EVICT; BLESS CLEAR a NO-EVICT",
            "EXPIRE and PERSIST",
            "EXPIRE a 9999; PERSIST a",
        ),
    }
    whole: Pairs = {
        "SUNIONCARD": ("SUNIONCARD 2 a b", "SUNION", "SUNION a b"),
        "SDIFFCARD": ("SDIFFCARD 2 a b", "SDIFF", "SDIFF a b"),
    }
    return Section("newer commands", n, _rows(pairs) + _rows(whole, per=n), fill)
