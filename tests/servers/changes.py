"""Reads whole change streams. Callers: `tests/ledger/changes`, `tests/faults`, `tests/sharding/resharding`."""

import itertools
from collections.abc import Iterable, Sequence

from .polling import wait_for
from .resp3 import Client

Address = tuple[str, int]
# The fields of an entry, and its `id`.
Entry = dict[str, str]


def entries_by_key(name: str, shards: Iterable[Sequence[Address]]) -> dict[str, list[Entry]]:
    """Each key's entries in order, from all streams of a rule, including those that removed shards have left."""
    by_key: dict[str, list[Entry]] = {}
    for entry in sorted((entry for nodes in shards for entry in _read_shard(name, nodes)), key=_order):
        by_key.setdefault(entry["key"], []).append(entry)
    return by_key


def _read_shard(name: str, nodes: Sequence[Address]) -> list[Entry]:
    candidates = itertools.cycle(nodes)

    def read_streams() -> list[list[tuple[str, list[str]]]]:
        host, port = next(candidates)
        with Client(port, host) as client:
            return [client("XRANGE", key, "-", "+") for key in client("KEYS", f"{name}*")]

    entries = itertools.chain(*wait_for(read_streams, f"the streams of {name}"))
    return [dict(zip(fields[::2], fields[1::2], strict=True), id=entry_id) for entry_id, fields in entries]


def _order(entry: Entry) -> tuple[int, ...]:
    return int(entry.get("epoch", 1)), *map(int, entry["id"].split("-"))
