"""The longest that anybody waits while the server grows, frees and expires much. Caller: `__main__.py`."""

import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor

from probe import Probe
from rows import ROWS
from servers import Server
from servers.wire import Wire, encode
from servers.wire import load as wire_load

_REST_S = 0.003
LIMIT_MS = 5.0
AS_PEER = "no longer than the peer"
MEMBERS = 1_000_000
# Until what was freed has gone back to the system, too.
_AFTERMATH_S = 2.5


class NotDone(Exception):
    """The server did not do what was to be measured."""


def _collection(port, kind, key, count):
    """One collection of `count` members, sent a thousand at a time."""
    forms = {
        "hash": (b"HSET", lambda n: b"$9\r\nf%08d\r\n$9\r\nv%08d\r\n" % (n, n), 2),
        "set": (b"SADD", lambda n: b"$9\r\nm%08d\r\n" % n, 1),
        "zset": (b"ZADD", lambda n: b"$8\r\n%08d\r\n$9\r\nm%08d\r\n" % (n, n), 2),
        "list": (b"RPUSH", lambda n: b"$9\r\nm%08d\r\n" % n, 1),
    }
    name, member, words = forms[kind]
    head = b"*%d\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n"
    blocks = (range(start, min(start + 1000, count)) for start in range(0, count, 1000))
    commands = (
        head % (2 + words * len(block), len(name), name, len(key), key) + b"".join(map(member, block)) for block in blocks
    )
    wire_load(port, commands, per_batch=10)


def _once(port, *arguments):
    wire = Wire(port)
    wire.command(*arguments)
    wire.close()


def _gone(port, patience_s=60):
    """Waits until no key but the probe's is left."""
    wire = Wire(port)
    end = time.monotonic() + patience_s
    while (left := int(wire.command("DBSIZE")) - 1) > 0:
        if time.monotonic() > end:
            raise NotDone(f"{left:,} keys are left after {patience_s} s")
        time.sleep(0.05)
    wire.close()


def _now_ms(port):
    wire = Wire(port)
    wire.link.sendall(encode("TIME"))
    words = [wire.line() for _ in range(5)]
    wire.close()
    return int(words[2]) * 1000 + int(words[4]) // 1000


def idle(server, count, probe):
    """nothing, to show what the machine itself adds"""
    with probe:
        time.sleep(2)


def _deletes(kind, command):
    def case(server, count, probe):
        _collection(server.port, kind, b"big", count)
        with probe:
            _once(server.port, command, "big")
            time.sleep(_AFTERMATH_S)

    case.__doc__ = f"{command} of a {kind} of 1 M members"
    return case


def _expires(kind):
    def case(server, count, probe):
        _collection(server.port, kind, b"big", count)
        with probe:
            _once(server.port, "PEXPIRE", "big", "300")
            _gone(server.port)
            time.sleep(_AFTERMATH_S)

    case.__doc__ = f"a {kind} of 1 M members expires"
    return case


def keys_expire(server, count, probe):
    """1 M keys expire at once"""
    wire = Wire(server.port)
    deadline = _now_ms(server.port) + 20_000
    form = b"*5\r\n$3\r\nSET\r\n$12\r\nkey:%08d\r\n$1\r\nx\r\n$4\r\nPXAT\r\n$13\r\n%d\r\n"
    wire.close()
    wire_load(server.port, (form % (number, deadline) for number in range(count)))
    if _now_ms(server.port) > deadline - 1000:
        raise NotDone("the keys were not loaded before their deadline")
    time.sleep(max(0, (deadline - _now_ms(server.port)) / 1000 - 1))
    with probe:
        time.sleep(1.5)
        _gone(server.port)


def fields_expire(server, count, probe):
    """HLEN of a hash whose 1 M fields but one are due"""
    _collection(server.port, "hash", b"big", count)
    deadline = _now_ms(server.port) + 10_000
    blocks = ([b"f%08d" % n for n in range(start, min(start + 1000, count))] for start in range(1, count, 1000))
    with contextlib.closing(Wire(server.port)) as wire:
        for names in blocks:
            wire.link.sendall(encode("HPEXPIREAT", "big", str(deadline), "FIELDS", str(len(names)), *names))
            if wire.line().startswith(b"-"):
                raise NotDone("it has no deadlines of fields")
            for _ in names:
                wire.line()
        if _now_ms(server.port) > deadline - 1000:
            raise NotDone("the fields were not given their deadline in time")
        with probe:
            time.sleep((deadline - _now_ms(server.port)) / 1000 + 0.01)
            if int(wire.command("HLEN", "big")) != 1:
                raise NotDone("fields are left")
            time.sleep(_AFTERMATH_S)


def _load_from_afar(port, groups):
    """Sets a thousand keys for each of these numbers, with as little of this machine as it can: a loader that takes the processor
    from the server shows as a long turn."""
    batch = b"".join(ROWS[0].commands(1000))

    def load():
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        wire = Wire(port)
        for group in groups:
            wire.run(batch.replace(b"key:0000000", b"key:%07d" % group), 1000)
            time.sleep(_REST_S)
        wire.close()

    with ThreadPoolExecutor(1) as thread:
        thread.submit(load).result()


def overwriting(server, count, probe):
    """10 M SETs without growth, to show what the load adds"""
    with probe:
        _load_from_afar(server.port, [0] * (count // 100))


def growth(server, count, probe):
    """growth through 10 M keys"""
    with probe:
        _load_from_afar(server.port, range(count // 100))


def keys_command(server, count, probe):
    """KEYS over 1 M keys (limit: the peer)"""
    wire_load(server.port, ROWS[0].commands(count))
    with probe:
        _once(server.port, "KEYS", "nothing*")


def sinterstore(server, count, probe):
    """SINTERSTORE of two sets of 1 M (limit: the peer)"""
    _collection(server.port, "set", b"one", count)
    _collection(server.port, "set", b"two", count)
    with probe:
        _once(server.port, "SINTERSTORE", "three", "one", "two")
        time.sleep(0.5)


CASES = [
    (idle, None),
    *[(_deletes(kind, "DEL"), LIMIT_MS) for kind in ("hash", "set", "zset", "list")],
    (_deletes("zset", "UNLINK"), LIMIT_MS),
    *[(_expires(kind), LIMIT_MS) for kind in ("hash", "set", "zset", "list")],
    (keys_expire, LIMIT_MS),
    (fields_expire, LIMIT_MS),
    (overwriting, None),
    (growth, LIMIT_MS),
    (keys_command, AS_PEER),
    (sinterstore, AS_PEER),
]


def name_of(case):
    """A case's line in the table."""
    return case.__doc__.strip().split("\n")[0].rstrip(".")


def measure(case, flavour, scale=1.0):
    """Runs one case on a fresh server: p99.9, worst and worst net wait in ms, the machine's longest stop, and the server's own figure."""
    with Server(flavour, mode="volatile" if flavour.volatile else "durable") as server:
        probe = Probe(server.port)
        case(server, max(1000, int(MEMBERS * scale)), probe)
        return probe.p999, probe.worst, probe.net, probe.stop, probe.own
