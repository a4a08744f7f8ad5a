"""Sets, sorted sets, lists, hashes and places."""

import random
from collections.abc import Iterator

from ..commands import Command, bulk, names, shuffled
from ..steps import Repeat, Step, restore, rows, scan
from ..table import SMALL, Row, Scale, Section, Sections
from .generic import consuming_rows, deleting_rows, generic_rows

# Just below the sizes at which the peers give up their packed encodings.
_PACKED_SET_SIZE = 120
_PACKED_HASH_SIZE = 500


def sections(scale: Scale) -> Sections:
    large = scale(100_000)
    for n in (SMALL, _PACKED_SET_SIZE, large):
        yield _sets(n, large)
        yield _sorted_sets(n, large)
    yield _many_sets(large)
    for n in (SMALL, large):
        yield _lists(n, large)
        yield _places(n)
    yield _list_of_large_items(scale(5000))
    for n in (SMALL, _PACKED_HASH_SIZE, large):
        yield _hashes(n, large)


def _set(key: str, n: int, first: int = 0) -> Iterator[Command]:
    return bulk(f"SADD {key}", (f"m:{first + i}" for i in shuffled(n)))


def _sets(n: int, large: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from _set("a", n)
        yield from _set("b", n, first=n // 2)
        yield from _set("small", 5)
        yield from bulk("SADD i", shuffled(n))
        yield from bulk("SADD j", (n // 2 + i for i in shuffled(n)))

    at_all_sizes = {
        "SUNION": "SUNION a b",
        "SUNIONSTORE": "SUNIONSTORE d a b",
        "SINTERSTORE": "SINTERSTORE d a b",
        "SDIFF": "SDIFF a b",
        "SUNIONSTORE of integers": "SUNIONSTORE d i j",
        "SINTER of integers": "SINTER i j",
        "SRANDMEMBER 5": "SRANDMEMBER a 5",
        "SMISMEMBER": "SMISMEMBER a m:<r> m:1 x y",
    }
    others = {
        "SINTER": "SINTER a b",
        "SINTERCARD": "SINTERCARD 2 a b",
        "SINTERCARD LIMIT 3": "SINTERCARD 2 a b LIMIT 3",
        "SDIFFSTORE": "SDIFFSTORE d a b",
        "SDIFF small large": "SDIFF small a",
        "SDIFF large small": "SDIFF a small",
        "SINTER large small": "SINTER a small",
        "SUNIONSTORE onto itself": "SUNIONSTORE a a small",
        "SMEMBERS": "SMEMBERS a",
        "SRANDMEMBER half": f"SRANDMEMBER a {n // 2}",
        "SRANDMEMBER -100": "SRANDMEMBER a -100",
        "SMOVE and back": "SMOVE a x m:<r>; SMOVE x a m:<r>",
        "SORT ALPHA": "SORT a ALPHA",
        "SORT of integers LIMIT 10": "SORT i LIMIT 0 10",
        "SADD and SPOP": "SADD b n:<i>; SPOP b",
    }
    consuming: dict[str, Step] = {
        "SPOP half": f"SPOP d {n // 2}",
        "SPOP nearly all": f"SPOP d {n - 10}",
        "SREM all": lambda: bulk("SREM d", names("m:", n)),
    }
    table = rows(at_all_sizes)
    if n != _PACKED_SET_SIZE:
        table += rows(others) + generic_rows(lambda key: _set(key, n))
        table.append(Row("SSCAN all", scan("SSCAN a {} COUNT 100")))
        table.append(Row("SSCAN MATCH", scan("SSCAN a {} MATCH *77* COUNT 1000")))
    if n == large:
        table += consuming_rows(consuming) + deleting_rows()
    return Section("sets", n, table, fill)


def _many_sets(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from _set("a", n)
        yield "COPY a shrunk"
        yield from bulk("SREM shrunk", (f"m:{i}" for i in range(200, n)))
        for key in names("many:", 500):
            yield from bulk(f"SADD {key}", (f"m:{random.randrange(n)}" for _ in range(50)))

    steps: dict[str, Step] = {
        "SRANDMEMBER after shrinking": "SRANDMEMBER shrunk",
        "SUNION of 500 sets of 50": [["SUNION", *names("many:", 500)]],
        "SDIFF with 50 sets of 50": [["SDIFF", "a", *names("many:", 50)]],
        "SDIFF with 500 sets of 50": [["SDIFF", "a", *names("many:", 500)]],
    }
    return Section("sets", n, rows(steps), fill)


def _sorted_set(key: str, n: int, first: int = 0) -> Iterator[Command]:
    return bulk(f"ZADD {key}", ((i * 1.25, f"m:{first + i}") for i in shuffled(n)))


def _sorted_sets(n: int, large: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from _sorted_set("a", n)
        yield from _sorted_set("b", n, first=n // 2)
        yield "ZADD small 1 m:1 2 m:2 3 m:3"
        yield from bulk("ZADD lex", ((0, f"m:{i}") for i in shuffled(n)))
        yield from _set("set", n)

    half = n // 2
    at_all_sizes = {
        "ZUNIONSTORE": "ZUNIONSTORE d 2 a b",
        "ZINTERSTORE, weighted": "ZINTERSTORE d 2 a b WEIGHTS 1 2",
        "ZDIFFSTORE": "ZDIFFSTORE d 2 a b",
        "ZRANGESTORE of all": "ZRANGESTORE d a 0 -1",
        "ZRANGE of all WITHSCORES": "ZRANGE a 0 -1 WITHSCORES",
        "ZREVRANGE of all": "ZREVRANGE a 0 -1",
        "ZRANGE BYSCORE LIMIT at half": f"ZRANGE a -inf +inf BYSCORE LIMIT {half} 5",
        "ZRANGE BYLEX LIMIT 5": "ZRANGE lex [m:<r> + BYLEX LIMIT 0 5",
        "ZCOUNT": f"ZCOUNT a 1 {half}",
        "ZLEXCOUNT": "ZLEXCOUNT lex [m:1 [m:7",
        "ZMSCORE": "ZMSCORE a m:<r> m:1 x",
        "ZRANDMEMBER 5": "ZRANDMEMBER a 5 WITHSCORES",
        "ZADD and ZPOPMIN": "ZADD a -1 x; ZPOPMIN a",
        "ZADD and ZREM": "ZADD a <r> x; ZREM a x",
        "sliding window": "ZREMRANGEBYSCORE a -inf -1; ZADD a -2 x; ZCARD a",
    }
    others = {
        "ZUNION": "ZUNION 2 a b WITHSCORES",
        "ZINTER": "ZINTER 2 a b",
        "ZINTERCARD": "ZINTERCARD 2 a b",
        "ZINTERCARD LIMIT 3": "ZINTERCARD 2 a b LIMIT 3",
        "ZDIFF": "ZDIFF 2 a b",
        "ZDIFF small large": "ZDIFF 2 small a",
        "ZINTERSTORE large small": "ZINTERSTORE d 2 a small",
        "ZINTERSTORE with a set": "ZINTERSTORE d 2 a set",
        "ZUNIONSTORE of one, weighted": "ZUNIONSTORE d 1 a WEIGHTS 0.5",
        "ZRANGESTORE of 5": "ZRANGESTORE d a 0 4 REV",
        "ZRANGE REV BYSCORE LIMIT at half": f"ZRANGE a +inf -inf BYSCORE REV LIMIT {half} 5",
        "ZRANGE BYLEX LIMIT at half": f"ZRANGE lex - + BYLEX LIMIT {half} 5",
        "ZREVRANK": "ZREVRANK a m:<r> WITHSCORE",
        "ZRANDMEMBER half": f"ZRANDMEMBER a {half}",
        "ZADD and ZMPOP": "ZADD a 1e9 x; ZMPOP 1 a MAX",
        "SORT BY nosort LIMIT": f"SORT a BY nosort LIMIT {half} 5",
    }
    consuming = {
        "ZREMRANGEBYRANK half": f"ZREMRANGEBYRANK d 0 {half}",
        "ZREMRANGEBYSCORE all": "ZREMRANGEBYSCORE d -inf +inf",
        "ZPOPMIN half": f"ZPOPMIN d {half}",
    }
    table = rows(at_all_sizes)
    if n != _PACKED_SET_SIZE:
        table += rows(others) + generic_rows(lambda key: _sorted_set(key, n))
        table.append(Row("ZSCAN all", scan("ZSCAN a {} COUNT 100")))
    if n == large:
        table += consuming_rows(consuming) + deleting_rows()
    return Section("zsets", n, table, fill)


def _lists(n: int, large: int) -> Section:
    def build(key: str) -> Iterator[Command]:
        return bulk(f"RPUSH {key}", names("item:", n))

    def fill() -> Iterator[Command]:
        yield from build("a")
        yield from bulk("RPUSH ids", shuffled(n))
        yield from bulk("MSET", ((key, random.randrange(n)) for key in names("w:", n)))
        yield from bulk("RPUSH same", ("xy"[i % 2] for i in range(n)))

    half = n // 2
    steps = {
        "LINDEX": "LINDEX a <r>",
        "LSET": "LSET a <r> item:<r>",
        "LRANGE of all": "LRANGE a 0 -1",
        "LRANGE 5 at half": f"LRANGE a {half} {half + 4}",
        "LPOS of the last": f"LPOS a item:{n - 1}",
        "LPOS RANK -1 missing": "LPOS a none RANK -1",
        "LPOS COUNT 0": "LPOS same x COUNT 0",
        "LPOS in integers": "LPOS ids -5",
        "LINSERT and LREM at half": f"LINSERT a BEFORE item:{half} x; LREM a 1 x",
        "LREM 0 missing": "LREM a 0 none",
        "RPUSH and LREM -1": "RPUSH a x; LREM a -1 x",
        "LPUSH and LTRIM": "LPUSH a x; LTRIM a 1 -1",
        "RPUSH and LMPOP 5": "RPUSH a 1 2 3 4 5; LMPOP 1 a RIGHT COUNT 5",
        "SORT": "SORT ids",
        "SORT DESC LIMIT 5": "SORT ids DESC LIMIT 0 5",
        "SORT ALPHA": "SORT a ALPHA",
        "SORT BY and GET": "SORT ids BY w:* GET w:*",
        "SORT STORE": "SORT ids STORE d",
        "SORT BY nosort LIMIT GET": "SORT ids BY nosort LIMIT 0 5 GET w:*",
    }
    table = rows(steps) + generic_rows(build)
    if n == large:
        table += consuming_rows({"LTRIM to 10": "LTRIM d 0 9", "LPOP half": f"LPOP d {half}"}) + deleting_rows()
        table += consuming_rows({"LREM of every other": "LREM d 0 x"}, source="same")
    return Section("lists", n, table, fill)


def _list_of_large_items(n: int) -> Section:
    steps = {
        "LREM missing, items of 2 KB": f"LREM a 0 {'x' * 2006}",
        "LMOVE, items of 2 KB": "LMOVE a a LEFT RIGHT",
        "LINDEX, items of 2 KB": "LINDEX a <r>",
    }
    return Section("lists", n, rows(steps), lambda: bulk("RPUSH a", (f"{i:06}{'j' * 2000}" for i in range(n)), 100))


def _hashes(n: int, large: int) -> Section:
    def build(key: str) -> Iterator[Command]:
        return bulk(f"HSET {key}", ((f"f:{i}", f"value {i}") for i in range(n)))

    def expire(ms: int) -> Iterator[Command]:
        for first in range(0, n, 100):
            fields = [f"f:{i}" for i in range(first, min(n, first + 100))]
            yield ["HPEXPIRE", "t", ms + first, "FIELDS", len(fields), *fields]

    steps: dict[str, Step] = {
        "HGETALL": "HGETALL a",
        "HKEYS": "HKEYS a",
        "HMGET": "HMGET a f:<r> f:1 x",
        "HRANDFIELD 5": "HRANDFIELD a 5 WITHVALUES",
        "HRANDFIELD half": f"HRANDFIELD a {n // 2}",
        "HSET and HDEL": "HSET a x 1; HDEL a x",
        "HINCRBYFLOAT": "HINCRBYFLOAT a n 0.1",
        "HGETALL with TTLs": "HGETALL t",
        "HGET with TTLs": "HGET t f:<r>",
        "HLEN with TTLs": "HLEN t",
        "HRANDFIELD with TTLs": "HRANDFIELD t",
        "HTTL": "HTTL t FIELDS 1 f:<r>",
        "HSETEX": "HSETEX t EX 4000 FIELDS 1 f:<r> v",
        "HGETEX": "HGETEX t EX 5000 FIELDS 1 f:<r>",
        "HPERSIST and HEXPIRE": "HPERSIST t FIELDS 1 f:<r>; HEXPIRE t 3600 FIELDS 1 f:<r>",
        "COPY with TTLs": "COPY t d REPLACE",
        "DUMP with TTLs": "DUMP t",
    }
    table = [
        *rows(steps),
        Row("RESTORE with TTLs", restore("t")),
        Row("HEXPIRE of all fields", Repeat(lambda: expire(7_200_000))),
        Row("HSCAN all", scan("HSCAN a {} COUNT 100")),
        *generic_rows(build),
    ]
    if n == _PACKED_HASH_SIZE:
        table.append(Row("HMGET of all fields", Repeat([["HMGET", "a", *names("f:", n)]])))
    if n == large:
        table += deleting_rows()
    return Section("hashes", n, table, lambda: [*build("a"), *build("t"), *expire(3_600_000)])


def _places(n: int) -> Section:
    def fill() -> Iterator[Command]:
        places = ((f"{13 + random.random():.6f}", f"{52 + random.random():.6f}", name) for name in names("p", n))
        return bulk("GEOADD a", places)

    circle = "FROMLONLAT 13.5 52.5 BYRADIUS 30 km"
    steps = {
        "GEOADD": "GEOADD a 13.<i> 52.<r> p<r>",
        "GEOPOS": "GEOPOS a p<r>",
        "GEODIST": "GEODIST a p<r> p1 km",
        "GEOHASH": "GEOHASH a p<r>",
        "GEOSEARCH 30 km": f"GEOSEARCH a {circle}",
        "GEOSEARCH nearest 10": f"GEOSEARCH a {circle} ASC COUNT 10",
        "GEOSEARCH ANY 10": f"GEOSEARCH a {circle} COUNT 10 ANY",
        "GEOSEARCH box with coordinates": "GEOSEARCH a FROMMEMBER p1 BYBOX 40 40 km ASC WITHCOORD WITHDIST",
        "GEOSEARCHSTORE": f"GEOSEARCHSTORE d a {circle}",
    }
    return Section("geo", n, rows(steps), fill)
