"""Commands on the whole keyspace or on the server, expiry and eviction."""

import random
from collections.abc import Callable, Iterator

from servers.polling import wait_for

from ..commands import VALUE, Command, Commands, bulk, names, pack
from ..steps import Numbered, Repeat, rows, scan
from ..table import SMALL, Measure, Row, Scale, Section, Sections
from ..testbed import Testbed

# With fewer keys, the buffers of a pipeline would take all of `maxmemory`.
_EVICTION_KEYS_MIN = 20_000
_DURABLE_CHANGE = "the change is durable and audited"


def sections(scale: Scale) -> Sections:
    large = scale(200_000)
    yield _keys(SMALL, [Row("SET and FLUSHALL", Repeat("SET x 1; FLUSHALL", depth=1))])
    yield _keys(large, _rows_on_many_keys(large))
    yield from _administration()
    yield from _expiry(scale)
    for policy in ("allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-ttl"):
        yield _eviction(policy, max(_EVICTION_KEYS_MIN, scale(50_000)))


def _users(n: int) -> Iterator[Command]:
    return bulk("MSET", ((f"user:{i}:name", "v" * 20) for i in range(n)))


def _keys(n: int, further: list[Row]) -> Section:
    key = "user:<r>:name"
    steps = {
        "KEYS *": "KEYS *",
        "KEYS by a prefix": "KEYS user:77*",
        "KEYS by an infix": "KEYS *:7?7:*",
        "KEYS by a class": "KEYS *[xy]z*",
        "KEYS without wildcards": "KEYS user:1:name",
        "RANDOMKEY": "RANDOMKEY",
        "DBSIZE": "DBSIZE",
        "EXISTS, TYPE, TTL and TOUCH": f"EXISTS {key}; TYPE {key}; TTL {key}; TOUCH {key}",
        "OBJECT ENCODING": f"OBJECT ENCODING {key}",
        "SET and GETDEL": "SET x 1; GETDEL x",
        "SWAPDB": "SWAPDB 0 1; SWAPDB 0 1",
        "SET and FLUSHDB in another database": "SELECT 2; SET x 1; FLUSHDB; SELECT 0",
        "INFO": "INFO",
        "INFO keyspace": "INFO keyspace",
        "MEMORY STATS": "MEMORY STATS",
    }
    scans = [
        Row("SCAN all", scan("SCAN {} COUNT 100")),
        Row("SCAN MATCH", scan("SCAN {} MATCH user:77* COUNT 1000")),
        Row("SCAN TYPE", scan("SCAN {} TYPE hash COUNT 1000")),
    ]
    return Section("keys", n, rows(steps) + scans + further, lambda: _users(n))


def _rows_on_many_keys(n: int) -> list[Row]:
    def get_1000(_: int) -> list[Command]:
        return [["MGET", *(f"user:{random.randrange(n)}:name" for _ in range(1000))]]

    def delete_all() -> Iterator[Command]:
        return bulk("DEL", (f"user:{i}:name" for i in range(n)))

    return [
        Row("MGET of 1,000", Repeat(Numbered(get_1000))),
        Row("DEL of all", Repeat(delete_all, before=lambda: _users(n))),
        Row("FLUSHALL", Repeat("FLUSHALL SYNC", before=lambda: _users(n))),
        Row("FLUSHALL ASYNC", Repeat("FLUSHALL ASYNC", before=lambda: _users(n))),
    ]


def _administration() -> Sections:
    def users() -> Iterator[Command]:
        return (f"ACL SETUSER u{i} on >pw ~app{i}:* +@read +@write" for i in range(200))

    def wide_user() -> list[Command]:
        return [["ACL", "SETUSER", "wide", "on", ">pw", "+@all", *(f"~p{i}:*" for i in range(200))], "AUTH wide pw"]

    commands = [
        *("COMMAND", "COMMAND DOCS", "COMMAND INFO get", "COMMAND GETKEYS SET a b"),
        *("CONFIG GET *", "CONFIG GET maxmemory"),
        *("INFO everything", "INFO server", "INFO replication", "INFO memory"),
        *("CLIENT INFO", "CLIENT SETNAME x", "HELLO 2", "TIME", "ROLE", "SLOWLOG GET", "LATENCY HISTOGRAM"),
    ]
    table = [
        *rows({command: command for command in commands}),
        *rows({"AUTH": "AUTH u7 pw; AUTH default x", "ACL LIST of 200 users": "ACL LIST"}),
        Row("CONFIG SET", Repeat("CONFIG SET timeout 0"), guarantee=_DURABLE_CHANGE),
        Row("ACL SETUSER among 200", Repeat("ACL SETUSER u7 resetkeys ~k<i>"), guarantee=_DURABLE_CHANGE),
    ]
    yield Section("admin", 0, table, users)
    yield Section("admin", 0, rows({"GET under 200 key patterns": "GET p199:x"}), wide_user)


def _expiry(scale: Scale) -> Sections:
    n, hashes_count = 100 * scale(1000), scale(25_000)
    keys = _until_empty(lambda: (f"PEXPIRE {key} 300" for key in names("k", n)))
    fields = _until_empty(lambda: bulk("HPEXPIRE h 300 FIELDS 100", names("f", n), 100))
    hashes = _until_empty(lambda: (f"HPEXPIRE {key} 300 FIELDS 2 a b" for key in names("h", hashes_count)))
    yield Section(
        "expiry",
        n,
        [Row("PEXPIRE and mass expiry of keys", keys, per=n)],
        lambda: bulk("MSET", ((key, VALUE) for key in names("k", n))),
    )
    yield Section(
        "expiry",
        n,
        [Row("mass expiry of fields in one hash", fields, per=n)],
        lambda: bulk("HSET h", ((field, 1) for field in names("f", n))),
    )
    yield Section(
        "expiry",
        hashes_count,
        [Row("mass expiry of fields in many hashes", hashes, per=hashes_count)],
        lambda: (f"HSET {key} a 1 b 2" for key in names("h", hashes_count)),
    )


def _until_empty(expire: Callable[[], Commands]) -> Measure:
    def measure(bed: Testbed) -> float:
        pipeline = pack(expire())
        before = bed.micros()
        bed.client.pump(pipeline)
        wait_for(lambda: bed.client.command("DBSIZE") == b"0", "the expiry", tolerated=())
        return bed.micros() - before

    return measure


def _eviction(policy: str, n: int) -> Section:
    value = 3 * VALUE

    def limit_memory(bed: Testbed) -> None:
        data_bytes = bed.used_bytes() - bed.empty_used_bytes
        bed.run(f"CONFIG SET maxmemory {bed.empty_used_bytes + data_bytes * 4 // 5}")
        bed.run(f"SET {key} {value} EX 90000" for key in names("warm", n // 25))

    return Section(
        "expiry",
        n,
        rows({f"SET that evicts, {policy}": f"SET n<i> {value} EX 99999"}),
        lambda: (f"SET k{i} {value} EX {3600 + i}" for i in range(n)),
        limit_memory,
        ("--maxmemory-policy", policy),
    )
