"""The rows of the comparison: what is loaded, against which peer mode, and what ratio is required.

Caller: `__main__.py`. Each requirement stands in the issue that asked for it; "aim" is beyond it.
"""

import random
import re
from dataclasses import dataclass, replace

from load import VALUE


SCRIPT_SHA = "{sha}"


@dataclass(frozen=True)
class Row:
    """One line of the table: a load for both servers."""

    name: str
    clients: int
    pipeline: int
    requests: int
    arguments: tuple
    required: float
    aim: float = 0.0
    key_range: int = 1_000_000
    kind: str = "durable"
    preload: str = ""
    # Loaded before; its SHA takes the place of SCRIPT_SHA among the arguments.
    script: str = ""


def _set(clients, pipeline, requests, required, aim=0.0):
    return Row(
        name=f"SET {clients}x{pipeline}",
        clients=clients,
        pipeline=pipeline,
        requests=requests,
        arguments=("SET", "key:__rand_int__", VALUE),
        required=required,
        aim=aim,
    )


def _get(clients, pipeline, requests):
    return Row(
        name=f"GET {clients}x{pipeline}",
        clients=clients,
        pipeline=pipeline,
        requests=requests,
        arguments=("GET", "key:__rand_int__"),
        required=0.95,
        aim=1.2,
        kind="memory",
        preload="strings",
    )


def _session(clients, pipeline, requests):
    # Random digits compress about as well as serialized sessions do.
    arguments = ("SET", "session:__rand_int__", random.Random(0).randbytes(2048).hex(), "EX", "3600")
    return Row(f"SET 4 KB {clients}x{pipeline}", clients, pipeline, requests, arguments, 1.0, key_range=50_000)


def _write(name, arguments, key_range):
    return Row(name, 50, 16, 500_000, tuple(arguments), 1.5, key_range=key_range)


def _read(name, arguments, preload, requests=200_000):
    return Row(name, 50, 16, requests, tuple(arguments), 1.0, kind="reads", preload=preload)


def _script(name, requests, required, aim, key_range, script, preload=""):
    arguments = ("EVALSHA", SCRIPT_SHA, "1", f"key:{_RANDOM}", VALUE)
    return Row(
        name, 50, 16, requests, arguments, required, aim, key_range=key_range, preload=preload, script=script
    )


# Six in seven of its calls meet the key that an earlier one has not deleted.
_COMPARE_AND_DELETE = (
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end"
)
_TWENTY_CALLS = (
    "for n = 1, 10 do redis.call('set', KEYS[1] .. n, ARGV[1]) redis.call('get', KEYS[1] .. n) end return 1"
)
_RANDOM = "__rand_int__"
_MANY = 100_000
_GROUP = ("XREADGROUP", "GROUP", "workers", "alice")

ROWS = [
    _set(1, 1, 20_000, 1.0, 1.5),
    _set(50, 1, 200_000, 1.0),
    _set(200, 1, 250_000, 1.0),
    _set(50, 16, 1_000_000, 1.9),
    _set(200, 16, 1_200_000, 2.0),
    _set(50, 64, 1_500_000, 2.5, 3.0),
    _session(1, 1, 10_000),
    _session(50, 1, 100_000),
    _session(50, 16, 150_000),
    _write("LPUSH one key", ["LPUSH", "list", VALUE], _MANY),
    _write("LPUSH 100k keys", ["LPUSH", f"list:{_RANDOM}", VALUE], _MANY),
    _write("ZADD one key", ["ZADD", "board", _RANDOM, f"member:{_RANDOM}"], 1_000_000),
    _write("ZADD 100k keys", ["ZADD", f"board:{_RANDOM}", _RANDOM, f"member:{_RANDOM}"], _MANY),
    _write("HSET one key", ["HSET", "hash", f"field:{_RANDOM}", VALUE], 1_000_000),
    _write("HSET 100k keys", ["HSET", f"hash:{_RANDOM}", f"field:{_RANDOM}", VALUE], _MANY),
    _write("INCR one key", ["INCR", "counter"], _MANY),
    _write("INCR 100k keys", ["INCR", f"counter:{_RANDOM}"], _MANY),
    _write("MSET ten fixed keys", ["MSET"] + [x for n in range(10) for x in (f"key:{n}", VALUE)], _MANY),
    _write("MSET 100k keys", ["MSET"] + [f"key:{_RANDOM}", VALUE] * 10, _MANY),
    _write("XADD one key", ["XADD", "stream", "*", "one", _RANDOM, "two", VALUE, "three", "3"], _MANY),
    _write("XADD 100k keys", ["XADD", f"stream:{_RANDOM}", "*", "field", VALUE], _MANY),
    # After the first tens of thousands nearly nothing changes it: neither server writes then.
    _read("PFADD one key", ["PFADD", "visitors", f"visitor:{_RANDOM}"], "", 500_000),
    _write("PFADD 100k keys", ["PFADD", f"visitors:{_RANDOM}", f"visitor:{_RANDOM}"], _MANY),
    # Set already, but for the first time; and of many keys each is new.
    _read("SETBIT one key", ["SETBIT", "bits", "1000003", "1"], "", 500_000),
    _write("SETBIT 10M keys", ["SETBIT", f"bits:{_RANDOM}", "77", "1"], 10_000_000),
    # Twelve digits behind the point: some hundred metres around one place.
    _write("GEOADD one key", ["GEOADD", "places", f"13.{_RANDOM}", f"38.{_RANDOM}", f"place:{_RANDOM}"], 2_000_000_000),
    _write("GEOADD 100k keys", ["GEOADD", f"places:{_RANDOM}", "13.4", "38.1", f"place:{_RANDOM}"], _MANY),
    _read("XRANGE COUNT 10", ["XRANGE", "stream", "1000-0", "+", "COUNT", "10"], "stream"),
    Row("XREADGROUP COUNT 1", 50, 16, 200_000, (*_GROUP, "COUNT", "1", "STREAMS", "stream", ">"), 1.0, preload="stream"),
    _read("GEOSEARCH COUNT 10", ["GEOSEARCH", "places", "FROMLONLAT", "13.5", "38.5", "BYRADIUS", "5", "km", "ASC", "COUNT", "10"], "places"),
    _read("ZRANGE of 10", ["ZRANGE", "board", "5000", "5009", "WITHSCORES"], "board"),
    _script("EVALSHA compare and delete", 300_000, 1.5, 0.0, 1_000_000, _COMPARE_AND_DELETE, "strings"),
    _script("EVALSHA 20 calls", 40_000, 1.0, 1.5, _MANY, _TWENTY_CALLS),
    replace(_script("EVALSHA return 1", 1_000_000, 1.0, 0.0, _MANY, "return 1"), kind="reads"),
    replace(_script("EVALSHA one GET", 600_000, 1.0, 0.0, _MANY, "return redis.call('get', KEYS[1])"), kind="reads"),
    _get(50, 1, 250_000),
    _get(50, 16, 2_000_000),
]

# Rows that are more than one load; `measure.py` knows them by name.
SPECIAL = [
    "GET during SET 50x16",
    "10000 connections",
    "zset of 1M members",
    "default set",
]


def select(pattern):
    """The rows and special rows in whose name the regular expression is found."""
    rows = [row for row in ROWS if re.search(pattern, row.name, re.I)]
    special = [name for name in SPECIAL if re.search(pattern, name, re.I)]
    return rows, special
