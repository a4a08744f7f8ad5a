"""The measurements that run alike on Holdfast and on Valkey."""

import statistics
import subprocess
import time

from servers.peer_shards import Shards, part
from servers.resp3 import Client, ReplyError
from servers.shards import WAIT_SECONDS_MAX, slot_of_tag, spread_tags, wait_for
from servers.wire import encode, load

VALUE = "x" * 100
_SLOT_KEYS_COUNT = 1000
_CLIENTS_PER_SHARD = 24


def keys_per_second(shards: Shards, keys_count: int, slots_count: int) -> str:
    """Moves all slots of an idle shard, with keys in up to 1,024 of them, to the other shard."""
    first, last = part(0, 2)
    tags = [tag for tag in spread_tags(2048) if slot_of_tag(tag) <= last][:slots_count]
    source, target = shards.nodes
    load(source.port, (encode("SET", f"{{{tags[n % len(tags)]}}}{n}", VALUE) for n in range(keys_count)))
    began = time.monotonic()
    source.call(*shards.move_command(first, last, 1))
    shards.await_move(0)
    seconds = time.monotonic() - began
    assert target.call("DBSIZE") == keys_count
    return f"{keys_count / seconds:,.0f} keys/s"


def write_pause(shards: Shards, moves_count: int) -> str:
    """Moves one slot after another, each while a client writes to it. Reports the slowest write of each move."""
    source, target = shards.nodes
    tags = spread_tags(2 * moves_count)[:moves_count]
    load(source.port, (encode("SET", f"{{{tag}}}{n}", VALUE) for tag in tags for n in range(_SLOT_KEYS_COUNT)))
    pauses = []
    with Client(source.port) as old, Client(target.port) as new:
        for tag in tags:
            with Client(source.port) as operator:
                # The reply is not awaited, because the move might be over by then.
                operator.socket.sendall(encode(*shards.move_command(slot_of_tag(tag), slot_of_tag(tag), 1)))
                pauses.append(_slowest_write_ms(old, new, f"{{{tag}}}0"))
            shards.await_move(0)
    return f"median {statistics.median(pauses):.1f} ms, worst {max(pauses):.1f} ms"


def _slowest_write_ms(old: Client, new: Client, key: str) -> float:
    """Writes until the new owner has acknowledged a write. A write's time includes its redirects."""
    slowest, client = 0.0, old
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while client is old:
        began = time.monotonic()
        while True:
            assert time.monotonic() < deadline, "the slot does not move"
            try:
                client("SET", key, VALUE)
                break
            except ReplyError as error:
                if ": MOVED " not in str(error):
                    raise
                client = new if client is old else old
        slowest = max(slowest, time.monotonic() - began)
    return 1000 * slowest


def cpu_per_write(shards: Shards, writes_per_shard: int, benchmark: str) -> str:
    """The CPU time of all servers, user and system, while each shard gets the same load."""
    count = len(shards.nodes)
    wait_for(lambda: all(len(node.call("CLUSTER", "SLOTS")) == count for node in shards.nodes), "the slot map")
    command = [benchmark, "--cluster", "-h", "127.0.0.1", "-p", str(shards.nodes[0].port), "-t", "set", "-q"]
    command += ["-c", str(_CLIENTS_PER_SHARD * count), "-P", "16", "-n", str(writes_per_shard * count)]
    before = sum(node.seconds_worked() for node in shards.nodes)
    subprocess.run([*command, "-d", str(len(VALUE)), "-r", "100000"], check=True, capture_output=True)
    seconds = sum(node.seconds_worked() for node in shards.nodes) - before
    return f"{1e6 * seconds / (writes_per_shard * count):.2f} µs"
