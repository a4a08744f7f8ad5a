"""Everyday commands from many clients, and the jobs of two queues. `benches/instructions` uses these loads too."""

import statistics
import subprocess
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from .. import queues
from ..commands import VALUE, Command
from ..table import Measure, Row, Scale, Section, Sections
from ..testbed import Testbed

_CLIENTS_COUNT = 20
_PIPELINE_DEPTH = 16
_ROUNDS_COUNT = 3

# redis-benchmark replaces this with a random number of twelve digits.
_N = "__rand_int__"
_LARGE = "x" * 4096
_RATE_LIMIT = "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('PEXPIRE', KEYS[1], 60000) end return n"
_UPDATE_JOB = (
    "local j = cjson.decode(ARGV[1]) j.n = redis.call('HINCRBY', KEYS[1], 'n', 1)"
    " redis.call('HSET', KEYS[1], 'job', cjson.encode(j)) return j.n"
)
_JOB = '{"id":7,"name":"mail","args":[1,2,3],"to":"a@example.org"}'

_LINES = {
    "GET": f"GET s:{_N}",
    "GET 4 KB": f"GET big:{_N}",
    "MGET 10": "MGET" + f" s:{_N}" * 10,
    "SET EX": f"SET t:{_N} {VALUE} EX 3600",
    "SET 4 KB": f"SET big:{_N} {_LARGE}",
    "SET NX PX": f"SET lock:{_N} 1 NX PX 50",
    "EXPIRE": f"EXPIRE s:{_N} 3600",
    "GETEX": f"GETEX s:{_N} EX 3600",
    "INCR": f"INCR n:{_N}",
    "INCRBYFLOAT": f"INCRBYFLOAT f:{_N} 0.25",
    "MSET 10": "MSET" + f" m:{_N} {VALUE}" * 10,
    "APPEND": f"APPEND a:{_N} x",
    "SETBIT": f"SETBIT b:{_N} 77 1",
    "HGET": f"HGET h:{_N} f7",
    "HGETALL 10": f"HGETALL h:{_N}",
    "HSET": f"HSET h:{_N} f3 {_N}",
    "HINCRBY large": f"HINCRBY accounts a:{_N} 1",
    "HEXPIRE": f"HEXPIRE e:{_N} 3600 FIELDS 1 f1",
    "LPUSH": f"LPUSH q {VALUE}",
    "RPOPLPUSH": "RPOPLPUSH list list",
    "LRANGE 100": "LRANGE list 0 99",
    "SADD": f"SADD set2 {_N}{_N}",
    "SISMEMBER": f"SISMEMBER set m:{_N}",
    "SMEMBERS 10": f"SMEMBERS ss:{_N}",
    "SINTER": f"SINTER ss:{_N} set",
    "ZADD": f"ZADD board {_N} m:{_N}",
    "ZINCRBY": f"ZINCRBY board 1 m:{_N}",
    "ZRANK": f"ZRANK board m:{_N}",
    "ZRANGE 50": "ZRANGE board 0 49 WITHSCORES",
    "ZADD small": f"ZADD zs:{_N} {_N} m3",
    "ZRANGEBYSCORE small": f"ZRANGEBYSCORE zs:{_N} -inf +inf",
    "XADD": f"XADD j * from {_N} to {_N} amount 30",
    "XADD MAXLEN": f"XADD k MAXLEN ~ 1000 * a {_N}",
    "XRANGE 20": "XRANGE stream - + COUNT 20",
    "PFADD": f"PFADD hll {_N}{_N}",
    "GEOSEARCH": "GEOSEARCH geo FROMLONLAT 13.5 52.5 BYRADIUS 1 km ASC",
    "PUBLISH": f"PUBLISH c {VALUE}",
    "PING": "PING",
    "SCAN": "SCAN 0 COUNT 20",
}
_COMMANDS = {name: line.split() for name, line in _LINES.items()} | {
    "EVAL limit": ["EVAL", _RATE_LIMIT, "1", f"r:{_N}"],
    "EVAL cjson": ["EVAL", _UPDATE_JOB, "1", f"job:{_N}", _JOB],
}


class Load(NamedTuple):
    name: str
    # Takes a port, and a number of commands or jobs.
    send: Callable[[int, int], None]
    # Each client gets as many if a round is a multiple of this.
    count_min: int


QUEUES = [Load("BullMQ", queues.bullmq, 20), Load("Sidekiq", queues.sidekiq, 20)]


def sections(scale: Scale) -> Sections:
    keys_count = scale(10_000)
    multiple = max(1, round(100 * scale.factor))

    def rows(loads: list[Load]) -> list[Row]:
        return [Row(load.name, _median(load, multiple * load.count_min)) for load in loads]

    yield Section("everyday", keys_count, rows(commands(keys_count)), partial(fill, keys_count))
    yield Section("queues", 0, rows(QUEUES))


def commands(keys_count: int) -> list[Load]:
    one_each = _CLIENTS_COUNT * _PIPELINE_DEPTH
    return [Load(name, partial(_send, words, keys_count), one_each) for name, words in _COMMANDS.items()]


def fill(keys_count: int) -> Iterator[Command]:
    """`keys_count` keys of each kind, and as many elements in each large collection."""
    for number in range(keys_count):
        yield from _commands_for(number)


def _commands_for(number: int) -> Iterator[Command]:
    name = f"{number:012}"
    fields = [word for field in range(10) for word in (f"f{field}", f"value {field}")]
    yield "SET", f"s:{name}", VALUE
    yield "SET", f"big:{name}", _LARGE
    yield "HSET", f"h:{name}", *fields
    yield "HSET", f"e:{name}", *fields
    yield "HSET", "accounts", f"a:{name}", 5
    yield "RPUSH", "list", VALUE
    yield "SADD", "set", f"m:{name}"
    yield "SADD", f"ss:{name}", *(f"m:{member:012}" for member in range(10))
    yield "ZADD", "board", number * 1.5, f"m:{name}"
    yield "ZADD", f"zs:{name}", *(word for member in range(10) for word in (member, f"m{member}"))
    # A grid with a hundredth of a degree between points, which grows northwards from the searched place.
    yield "GEOADD", "geo", 13 + number % 100 / 100, 52.45 + number // 100 / 100, name
    yield "XADD", "stream", "*", "from", number, "to", number + 1


def _median(load: Load, count: int) -> Measure:
    def measure(bed: Testbed) -> float:
        load.send(bed.port, load.count_min)
        rounds = (bed.cost_of(partial(load.send, bed.port, count)) for _ in range(_ROUNDS_COUNT))
        return statistics.median(rounds) / count

    return measure


def _send(words: list[str], keys_count: int, port: int, requests_count: int) -> None:
    """An error reply makes redis-benchmark fail."""
    load = f"-p {port} -c {_CLIENTS_COUNT} -P {_PIPELINE_DEPTH} -r {keys_count} -n {requests_count} -q"
    subprocess.run(["redis-benchmark", *load.split(), *words], check=True, capture_output=True)
