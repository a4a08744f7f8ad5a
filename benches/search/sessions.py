"""The costs of an index on hashes. Those of commands are CPU time of the command thread, so they leave out the disk."""

import random
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from servers import Server, flavour_of
from servers.resp3 import Client
from servers.shards import wait_for
from servers.wire import Wire, encode, load

# A name, a value and its unit.
Row = tuple[str, float, str]

_SAMPLES_MAX = 20_000
_ROUNDS_COUNT = 5
_PIPELINE_DEPTH = 100
# The array's length, the count, and the key with its length.
_SEARCH_REPLY_LINES = 4


def measure_sessions(binary: str, count: int) -> Iterator[Row]:
    with Server(flavour_of(binary)) as server:
        load(server.port, (encode(*_session(number)) for number in range(count)))
        plain = _write_costs(server, count)
        with Client(server.port) as client:
            before = _used_bytes(client)
            client("FT.CREATE", "sessions", "PREFIX", 1, "session:", "SCHEMA", "user", "TAG", "seen", "NUMERIC")
            _await_build(client, count)
            yield "index memory per document", (_used_bytes(client) - before) / count, "bytes"
            for name, cost in _write_costs(server, count).items():
                yield f"{name}, without an index", plain[name], "µs"
                yield f"{name}, indexed", cost, "µs"
            yield "search with one result", min(_search_cost(server, count) for _ in range(_ROUNDS_COUNT)), "µs"
            wait_for(lambda: client("SAVE"), "a snapshot")
        server.kill()
        began = time.monotonic()
        with Client(server.start().port) as client:
            _await_build(client, count)
        yield "restart, until the index is built", time.monotonic() - began, "s"
        yield "restart, until keys are served", server.seconds_to_serve, "s"


def await_no_snapshot(client: Client) -> None:
    wait_for(lambda: client.info()["rdb_bgsave_in_progress"] == "0", "the end of the snapshot")


def _used_bytes(client: Client) -> int:
    """What counts against `maxmemory`, which leaves out the buffers of the log."""
    await_no_snapshot(client)
    info = client.info()
    return int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])


def _await_build(client: Client, count: int) -> None:
    wait_for(lambda: client("FT.INFO", "sessions")["indexing"] == 0, "the index")
    assert client("FT.INFO", "sessions")["num_docs"] == count


def _session(number: int) -> tuple[Any, ...]:
    return "HSET", f"session:{number}", "user", _user(number), "seen", random.getrandbits(40)


def _user(number: int) -> str:
    """Unique, and scattered over the index."""
    return f"{number * 0x9E3779B1 % 2**32:08x}"


def _sample(count: int) -> list[int]:
    return random.sample(range(count), min(count // 5, _SAMPLES_MAX))


def _write_costs(server: Server, count: int) -> dict[str, float]:
    """The lowest of several rounds, because a snapshot may run during one."""
    inserts, updates = [], []
    for _ in range(_ROUNDS_COUNT):
        new = [_session(count + number) for number in _sample(count)]
        inserts.append(_cost(server, new))
        load(server.port, (encode("DEL", command[1]) for command in new))
        updates.append(_cost(server, [_session(number) for number in _sample(count)]))
    return {"HSET of a new key": min(inserts), "HSET that changes the number": min(updates)}


def _search_cost(server: Server, count: int) -> float:
    searches = [("FT.SEARCH", "sessions", f"@user:{{{_user(number)}}}", "NOCONTENT") for number in _sample(count)]
    return _cost(server, searches, _SEARCH_REPLY_LINES)


def _cost(server: Server, commands: list[tuple[Any, ...]], reply_lines: int = 1) -> float:
    """Microseconds per command."""
    statistics = server.command_thread() / "schedstat"
    with closing(Wire(server.port)) as wire:
        began_ns = int(statistics.read_text().split()[0])
        for start in range(0, len(commands), _PIPELINE_DEPTH):
            batch = commands[start : start + _PIPELINE_DEPTH]
            wire.run(b"".join(encode(*command) for command in batch), reply_lines * len(batch))
        return (int(statistics.read_text().split()[0]) - began_ns) / 1000 / len(commands)
