"""Counts the instructions of a GET with callgrind, without cluster mode and with shards."""

from contextlib import closing

from servers.callgrind import Callgrind
from servers.peer_shards import Holdfast
from servers.shards import Deployment
from servers.wire import Wire

# Its slot is 8,124, which the first of two shards owns.
_KEY = "key:000000001236"


def per_get(binary: str, gets_count: int, shards_count: int) -> float:
    """A node's instructions for each unpipelined GET. Without shards, cluster mode is off."""
    with (
        closing(Callgrind(binary)) as callgrind,
        Deployment(str(callgrind.launcher), max(shards_count, 1), nodes_count=1) as deployment,
    ):
        if shards_count:
            Holdfast(deployment)
        node = deployment.nodes[0]
        node.call("SET", _KEY, "x" * 100)
        with closing(Wire(node.port)) as wire:
            return callgrind.count(node.pid, lambda: [wire.command("GET", _KEY) for _ in range(gets_count)]) / gets_count
