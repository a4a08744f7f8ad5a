"""Two shards of one node each, beside a cluster of two primaries. The cost is that of both."""

import functools
from collections.abc import Iterator

from servers import peer_shards
from servers.polling import wait_for
from servers.shards import Deployment, slot_of_tag, spread_tags

from ..commands import VALUE, Command, bulk
from ..steps import Repeat, idle_second, rows
from ..table import SMALL, Row, Scale, Section, Sections
from ..testbed import System, Testbed

# All keys are in the first quarter of the slots, which is half of the first shard's. A primary of Redis that gave
# away all of its slots would become a replica.
_PARTS_COUNT = 4
_TAG = spread_tags(_PARTS_COUNT)[0]


def sections(scale: Scale) -> Sections:
    large = scale(200_000)
    for n in (SMALL, large):
        yield _commands(n)
    yield _move("slot move, keys in one slot", large, slots_count=1)
    yield _move("slot move, keys in 1,024 slots", large, slots_count=1024)


def _start(bed: Testbed) -> peer_shards.Shards:
    shards: peer_shards.Shards
    if bed.system is System.HOLDFAST:
        shards = peer_shards.Holdfast(bed.enter_context(Deployment(bed.binary, 2, nodes_count=1, options=bed.options)))
    else:
        shards = peer_shards.Valkey([peer_shards.in_cluster_mode(bed.new_node()).start() for _ in range(2)])
    bed.serve_from(shards.nodes)
    return shards


def _keys(n: int, slots_count: int) -> Iterator[Command]:
    for tag in spread_tags(_PARTS_COUNT * slots_count)[:slots_count]:
        yield from bulk("MSET", ((f"{{{tag}}}{i}", VALUE) for i in range(max(1, n // slots_count))))


def _commands(n: int) -> Section:
    key, slot = f"{{{_TAG}}}<r>", slot_of_tag(_TAG)
    steps = {
        "GET": f"GET {key}",
        "SET": f"SET {key} {VALUE}",
        "MGET 10": "MGET" + f" {key}" * 10,
        "SET and DEL": f"SET {key}:new 1; DEL {key}:new",
        "MULTI of two INCRs": f"MULTI; INCR {key}:a; INCR {key}:b; EXEC",
        "CLUSTER COUNTKEYSINSLOT": f"CLUSTER COUNTKEYSINSLOT {slot}",
        "CLUSTER GETKEYSINSLOT 10": f"CLUSTER GETKEYSINSLOT {slot} 10",
    }
    table = rows(steps)
    if n == SMALL:
        table += rows({f"CLUSTER {it}": f"CLUSTER {it}" for it in ("SLOTS", "SHARDS", "NODES", "INFO", "KEYSLOT key")})
        table.append(Row("SPUBLISH", Repeat(f"SPUBLISH {key} {VALUE}")))
        table.append(Row("PUBLISH", Repeat(f"PUBLISH news {VALUE}")))
        table.append(Row("idle for a second", idle_second))
    return Section("shards", n, table, functools.partial(_keys, n, 1), start=_start)


def _move(name: str, n: int, slots_count: int) -> Section:
    started: dict[System, peer_shards.Shards] = {}

    def start_shards(bed: Testbed) -> None:
        started[bed.system] = _start(bed)

    def measure(bed: Testbed) -> float:
        shards, slots = started[bed.system], peer_shards.part(0, _PARTS_COUNT)
        source, target = shards.nodes
        keys_count = source.call("DBSIZE")
        before = bed.micros()
        if bed.system is System.REDIS:
            target.call("CLUSTER", "MIGRATION", "IMPORT", *slots)
        else:
            source.call(*shards.move_command(*slots, 1))
            shards.await_move(0)
        wait_for(lambda: target.call("DBSIZE") == keys_count and not source.call("DBSIZE"), "the move")
        return (bed.micros() - before) / int(keys_count)

    return Section("shards", n, [Row(f"{name}, per key", measure)], lambda: _keys(n, slots_count), start=start_shards)
