"""Shards of one node each, of Holdfast or of Valkey, behind one interface. Callers: the benchmarks."""

import contextlib
from collections.abc import Iterator
from typing import Protocol

from .shards import SLOTS_COUNT, Deployment, Node, wait_for

Words = tuple[str | int, ...]


class Shards(Protocol):
    """Shard `i` is `nodes[i]`, and at first owns the `i`-th of equal parts of the slots."""

    nodes: list[Node]

    def move_command(self, first: int, last: int, target: int) -> Words:
        """The command that starts a move, at the shard that owns the slots."""

    def await_move(self, source: int) -> None:
        """Returns when the move has succeeded."""


def part(index: int, count: int) -> tuple[int, int]:
    """The first and the last slot of a shard."""
    return index * SLOTS_COUNT // count, (index + 1) * SLOTS_COUNT // count - 1


class Holdfast:
    def __init__(self, deployment: Deployment) -> None:
        self.nodes: list[Node] = deployment.nodes
        self._deployment = deployment
        deployment.set_mode("strict")
        self._ids = [1, *(deployment.add(deployment.groups[1:], "NOREBALANCE") if len(self.nodes) > 1 else ())]
        for index in range(1, len(self.nodes)):
            self.nodes[0].call(*self.move_command(*part(index, len(self.nodes)), index))
            self.await_move(0)

    def move_command(self, first: int, last: int, target: int) -> Words:
        return ("SHARD", "MOVE", first, last, self._ids[target])

    def await_move(self, source: int) -> None:
        self._deployment.await_plans()


class Valkey:
    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self._ids = [node.call("CLUSTER", "MYID") for node in nodes]
        for index, node in enumerate(nodes):
            node.call("CLUSTER", "SET-CONFIG-EPOCH", index + 1)
            node.call("CLUSTER", "ADDSLOTSRANGE", *part(index, len(nodes)))
        for node in nodes[1:]:
            nodes[0].call("CLUSTER", "MEET", "127.0.0.1", node.port, node.peer_port)
        wait_for(lambda: all("cluster_state:ok" in node.call("CLUSTER", "INFO") for node in nodes), "the cluster")

    def move_command(self, first: int, last: int, target: int) -> Words:
        return ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", self._ids[target])

    def await_move(self, source: int) -> None:
        def states() -> set[str]:
            return {job["state"] for job in self.nodes[source].call("CLUSTER", "GETSLOTMIGRATIONS")}

        wait_for(lambda: states() <= {"success", "failed", "cancelled"}, "the migration")
        assert states() == {"success"}, states()


@contextlib.contextmanager
def holdfast(binary: str, count: int) -> Iterator[Shards]:
    with Deployment(binary, count, nodes_count=1) as deployment:
        yield Holdfast(deployment)


@contextlib.contextmanager
def valkey(binary: str, count: int) -> Iterator[Shards]:
    """With `appendfsync always`."""
    with contextlib.ExitStack() as stack:
        yield Valkey([stack.enter_context(in_cluster_mode(Node(binary, number))) for number in range(count)])


def in_cluster_mode(node: Node) -> Node:
    """Configures a node of Valkey or Redis that has not started yet."""
    node.extra += ("--cluster-enabled", "yes", "--cluster-port", str(node.peer_port))
    node.extra += ("--cluster-announce-ip", "127.0.0.1")
    return node
