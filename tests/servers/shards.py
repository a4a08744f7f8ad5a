"""Raft groups on loopback, and the commands that make shards of them.

Callers: `tests/sharding`, `tests/resharding`, `benches/sharding`.
"""

import binascii
import contextlib
import itertools
import os
import time

from .flavour import flavour_of
from .process import Server
from .resp3 import Client, ReplyError

SLOTS_COUNT = 16384
WAIT_SECONDS_MAX = 120
_FIRST_PORT = int(os.environ.get("HOLDFAST_PROOF_PORT", "7821")) + 100
_PORTS_OF_A_KIND = 20
_POLL_SECONDS = 0.05


def slot_of_tag(tag):
    """The hash slot of keys with this hash tag, or of this key if it has none."""
    return binascii.crc_hqx(tag.encode(), 0) % SLOTS_COUNT


def spread_tags(count):
    """Hash tags in ascending slots: one in each of `count` equal parts of the slots."""
    found = {}
    for number in itertools.count():
        found.setdefault(slot_of_tag(f"t{number}") * count // SLOTS_COUNT, f"t{number}")
        if len(found) == count:
            return [found[part] for part in range(count)]


def wait_for(probe, what, seconds=WAIT_SECONDS_MAX):
    """Returns the first true result of `probe`. A refusal or a broken connection means "not yet"."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if last := probe():
                return last
        except (OSError, ReplyError) as error:
            last = error
        time.sleep(_POLL_SECONDS)
    raise AssertionError(f"waited {seconds} s for {what}; last result: {last}")


class Node(Server):
    """A server in cluster mode. `start` returns once it listens, which is before its group has a leader."""

    def __init__(self, binary, number, options=()):
        super().__init__(flavour_of(binary), extra=options, port=_FIRST_PORT + number)
        self.peer_port = self.port + _PORTS_OF_A_KIND
        self.tls_port = self.port + 2 * _PORTS_OF_A_KIND
        self.address = f"127.0.0.1:{self.port}"

    def serves(self):
        with contextlib.suppress(OSError, ReplyError):
            return f"process_id:{self.pid}\r\n" in self.call("INFO", "server")
        return False

    def call(self, *words):
        """One command on a connection of its own."""
        with Client(self.port) as client:
            return client(*words)

    def info(self):
        """Every INFO field, by name."""
        with Client(self.port) as client:
            return client.info()


class Group:
    """One Raft group. `tls` holds the options for its certificates, if it is to have TLS ports."""

    def __init__(self, binary, numbers, options, tls):
        self.nodes = [Node(binary, number) for number in numbers]
        members = " ".join(
            f"{node_id}={node.address}:{node.peer_port}" + (f"/{node.tls_port}" if tls else "")
            for node_id, node in enumerate(self.nodes, 1)
        )
        for node_id, node in enumerate(self.nodes, 1):
            node.extra = ("--node-id", str(node_id), "--cluster", members, "--cluster-secret", "shards", *options)
            node.extra += ("--tls-port", str(node.tls_port), *tls) if tls else ()

    def start(self):
        """Starts the nodes that do not run."""
        for node in self.nodes:
            if not node.alive():
                node.start()

    def leader(self):
        """Waits until a node leads and serves, and returns it."""

        def leads(node):
            return node.alive() and node.call("ROLE")[0] == "master" and node.call("DBSIZE") >= 0

        return wait_for(lambda: next(filter(leads, self.nodes), None), "a leader")


class Deployment:
    """Empty groups that run from `with` to its end. The first one takes the SHARD commands.

    Data and logs are kept if an exception ends it.
    """

    def __init__(self, binary, groups_count, nodes_count=3, options=(), tls=()):
        assert groups_count * nodes_count <= _PORTS_OF_A_KIND
        firsts = range(0, groups_count * nodes_count, nodes_count)
        self.groups = [Group(binary, range(first, first + nodes_count), options, tls) for first in firsts]
        self.nodes = [node for group in self.groups for node in group.nodes]

    def __enter__(self):
        for group in self.groups:
            group.start()
        for group in self.groups:
            if len(group.nodes) == 1:
                wait_for(lambda node=group.nodes[0]: node.call("RAFT", "INIT"), "RAFT INIT")
            group.leader()
        return self

    def __exit__(self, error, *_):
        for node in self.nodes:
            node.kill()
            if error:
                print(f"log of port {node.port}: {node.log_path}")
            else:
                node.remove()

    def shard(self, *words):
        """Sends a SHARD command that is safe to repeat, until it succeeds."""
        return wait_for(lambda: self.groups[0].leader().call("SHARD", *words), f"SHARD {words[0]}")

    def set_mode(self, mode):
        """Makes the first group a shard in this mode, and waits until its nodes know the mode and each other."""
        self.shard("INIT")
        self.shard("MODE", mode)
        for node in self.groups[0].nodes:
            wait_for(lambda node=node: node.info().get("shard_mode") == mode, f"{mode} mode")
        self.await_no_failed_node(self.groups[:1])

    def add(self, groups, *flags):
        """Joins these groups and waits for the rebalance. Returns their shard ids."""
        ids = self.shard("ADD", *(group.nodes[0].address for group in groups), *flags)
        self.await_plans()
        return ids

    def await_plans(self):
        """Waits until no plan runs, and checks that all have succeeded. Returns SHARD STATUS."""

        def stable_status():
            status = self.shard("STATUS")
            return status if status["state"] == "stable" else None

        status = wait_for(stable_status, "the end of the plan")
        assert all(plan["state"] == "done" for plan in status["plans"]), status["plans"]
        return status

    def await_no_failed_node(self, groups):
        """Waits until each node of these groups lists exactly the nodes of these groups, none as failed."""
        nodes = [node for group in groups for node in group.nodes]

        def is_current(node):
            listing = node.call("CLUSTER", "NODES")
            return "fail" not in listing and len(listing.splitlines()) == len(nodes)

        wait_for(lambda: all(map(is_current, nodes)), "all nodes to see each other")

    def call_by_key(self, *words):
        """Sends a command with keys to the node that serves them. It is repeated until it succeeds."""

        def attempt():
            node = next(node for node in self.nodes if node.alive())
            for _ in self.groups:
                try:
                    return [node.call(*words)]
                except ReplyError as error:
                    if ": MOVED " not in str(error):
                        raise
                    port = int(str(error).rpartition(":")[2])
                node = next(node for node in self.nodes if node.port == port)
            return [node.call(*words)]

        return wait_for(attempt, words[0])[0]
