"""Lua scripts, their libraries, and functions."""

import hashlib
import json
from collections.abc import Callable, Iterable, Iterator

from ..commands import VALUE, Command, bulk, names, text
from ..steps import Numbered, Repeat, Step, rows
from ..table import SMALL, Row, Scale, Section, Sections
from ..testbed import Testbed

_DURABLE_SCRIPTS = "the script is synced and replicated before the reply"
_JOB_QUEUE = """
local id = redis.call('INCR', KEYS[1] .. ':id')
local options = cmsgpack.unpack(cmsgpack.pack({attempts = 3, priority = id % 5}))
redis.call('HSET', KEYS[1] .. id, 'data', ARGV[1], 'opts', cjson.encode(options))
redis.call('ZADD', KEYS[1] .. ':wait', options.priority * 2^32 + id, id)
local job = redis.call('ZPOPMIN', KEYS[1] .. ':wait')[1]
redis.call('LPUSH', KEYS[1] .. ':active', job)
redis.call('SET', KEYS[1] .. job .. ':lock', 't', 'PX', 30000)
local data = redis.call('HGETALL', KEYS[1] .. job)
redis.call('XADD', KEYS[1] .. ':events', 'MAXLEN', '~', 1000, '*', 'event', 'done', 'id', job)
redis.call('LREM', KEYS[1] .. ':active', -1, job)
redis.call('DEL', KEYS[1] .. job, KEYS[1] .. job .. ':lock')
return data
"""
_TOKEN_BUCKET = """
local time = redis.call('TIME')
local now = time[1] + time[2] / 1e6
local state = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local tokens = math.min(100, (tonumber(state[1]) or 100) + (now - (tonumber(state[2]) or now)) * 10)
redis.call('HSET', KEYS[1], 'tokens', tokens - 1, 'at', now)
redis.call('EXPIRE', KEYS[1], 60)
return {1, tostring(tokens)}
"""


def sections(scale: Scale) -> Sections:
    yield _scripts()
    for count in (1, scale(200)):
        yield _functions(count)
    for n in (SMALL, scale(50_000)):
        yield _loops(n)


def _script(name: str, body: str, arguments: Callable[[], Iterable[object]] = list) -> Row:
    """EVALSHA with one key."""
    repeat = Repeat(lambda: [["EVALSHA", hashlib.sha1(body.encode()).hexdigest(), 1, name[:9], *arguments()]])

    def measure(bed: Testbed) -> float:
        bed.client.command("SCRIPT", "LOAD", body)
        return repeat(bed)

    return Row(name, measure)


def _scripts() -> Section:
    load_new = Numbered(lambda step: [["SCRIPT", "LOAD", f"{_JOB_QUEUE} --{step}"]])
    steps: dict[str, Step] = {
        "EVAL of a new text": Numbered(lambda step: [["EVAL", f"return {step}", 0]]),
        "EVAL of a text of 20 KB": [["EVAL", f"return 1 --{200 * VALUE}", 0]],
    }
    table = [
        _script("job queue", _JOB_QUEUE, lambda: [text(300)]),
        _script("token bucket", _TOKEN_BUCKET),
        _script("return 1", "return 1"),
        _script("pcall of an error", "return pcall(error, 'no') or 1"),
        Row("SCRIPT LOAD of a new text", Repeat(load_new, count_max=256), guarantee=_DURABLE_SCRIPTS),
        *rows(steps),
        Row("SCRIPT FLUSH and EVAL", Repeat(["SCRIPT FLUSH", ["EVAL", "return 1", 0]])),
    ]
    return Section("lua", 0, table)


def _library(name: str) -> str:
    register = "redis.register_function('{}', function(KEYS, ARGV) {} end)\n"
    return f"#!lua name={name}\n" + "".join(register.format(it, _TOKEN_BUCKET) for it in names(f"{name}_", 5))


def _functions(count: int) -> Section:
    call = "FCALL l0_0 1 k"
    replace = Numbered(lambda step: [["FUNCTION", "LOAD", "REPLACE", f"{_library('new')} --{step}"], call])
    table = [
        *rows({"FCALL among libraries": call, "FUNCTION LIST": "FUNCTION LIST", "FUNCTION DUMP": "FUNCTION DUMP"}),
        Row("FUNCTION LOAD REPLACE and FCALL", Repeat(replace, count_max=64)),
    ]
    return Section("lua", count, table, lambda: (["FUNCTION", "LOAD", _library(name)] for name in names("l", count)))


def _loops(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from bulk("RPUSH l", names("item:", n))
        yield from bulk("HSET h", ((f"f{i}", i) for i in range(n)))

    def document() -> list[str]:
        return [
            json.dumps([{"id": i, "name": f"user {i}", "score": i / 7, "tags": ["a", "b"]} for i in range(n // 10)])
        ]

    def loop(statement: str, count: int = n) -> str:
        return f"for i = 1, {count} do {statement} end"

    def table_of(item: str) -> str:
        return f"local t = {{}} {loop(f't[i] = {item}')}"

    records = table_of("{id = i, name = 'user'}")
    bodies = {
        "arithmetic": f"local x = 0 {loop('x = (x + i * 3) % 1000', 10 * n)} return x",
        "calls in a loop": loop("redis.call('HGET', 'h', 'f' .. i)"),
        "writes in a loop": loop("redis.call('HINCRBY', 'h', 'f1', i)"),
        "reads a list": "return #redis.call('LRANGE', 'l', 0, -1)",
        "returns a hash": "return redis.call('HGETALL', 'h')",
        "returns nested tables": table_of("{i, 'x'}") + " return t",
        "cjson.encode": records + " return #cjson.encode(t)",
        "cmsgpack": records + " return #cmsgpack.unpack(cmsgpack.pack(t))",
        "table.sort": table_of("i * 7919 % 10007") + " table.sort(t, function(a, b) return a > b end)",
        "string.format and concat": table_of("string.format('%d:%s', i, 'x')") + " return #table.concat(t, ',')",
        "appends to a string": "local s = '' " + loop("s = s .. 'twenty bytes of text'", min(n, 3000)),
        "struct and bit": loop("struct.unpack('>I4', struct.pack('>I4', bit.band(bit.bxor(i, 77), 65535)))"),
        "sha1hex": loop("redis.sha1hex('key' .. i)", n // 10),
        "math.random": loop("math.random(100)"),
    }
    patterns = "local c = 0 for w in ARGV[1]:gmatch('%w+') do c = c + 1 end return #ARGV[1]:gsub(' ', '_')"
    table = [
        *(_script(name, body) for name, body in bodies.items()),
        _script("many arguments", "return #ARGV", lambda: range(n)),
        _script("cjson.decode", "return #cjson.decode(ARGV[1])", document),
        _script("gsub and gmatch", patterns, lambda: [text(5 * n)]),
    ]
    return Section("lua", n, table, fill)
