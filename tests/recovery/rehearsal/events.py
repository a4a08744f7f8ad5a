"""What a deployment goes through. Each event returns once all nodes have recovered from it."""

import shutil
import signal
from pathlib import Path

from recovery import doctor
from servers.children import pause, resume
from servers.resp3 import Client
from servers.shards import SLOTS_COUNT, Deployment, Group, Node, wait_for

from .ledger import WAIT_SECONDS


def slow_call(node: Node, *words: object) -> object:
    """A command whose time grows with the data."""
    with Client(node.port, timeout=WAIT_SECONDS) as client:
        return client(*words)


def await_current(group: Group) -> None:
    """Waits until every node has applied what the leader has applied now."""
    index = int(group.leader().info()["raft_applied_index"])

    def is_current(node: Node) -> bool:
        info = node.info()
        return info["loading"] == "0" and int(info["raft_applied_index"] or 0) >= index

    wait_for(lambda: all(map(is_current, group.nodes)), "all nodes to catch up", WAIT_SECONDS)


def start_empty(node: Node, *flags: object) -> None:
    """Starts a node on a new disk, with flags for this start only."""
    node.kill()
    shutil.rmtree(node.directory)
    options, node.extra = node.extra, (*node.extra, *map(str, flags))
    node.start(WAIT_SECONDS)
    node.extra = options


def take_snapshots(deployment: Deployment) -> None:
    """One on each node."""
    for node in deployment.groups[0].nodes:
        wait_for(lambda node=node: slow_call(node, "SAVE"), "a snapshot", WAIT_SECONDS)


def depose_leader(deployment: Deployment) -> None:
    """The leader executes a write that no other node gets, and is replaced."""
    group = deployment.groups[0]
    leader = group.leader()
    others = [node for node in group.nodes if node is not leader]
    log_length = len(leader.log_path.read_text())
    with Client(leader.port) as client:
        for node in others:
            pause(node.process)
        client.socket.sendall(b"SET uncommitted 1\r\n")
        assert (reply := client.stream.readline()).startswith(b"-UNKNOWN"), reply
    leader.process.send_signal(signal.SIGSTOP)
    for node in others:
        node.kill()
    for node in others:
        node.start()
    wait_for(lambda: others[0].call("SET", "later", 1), "a new leader", WAIT_SECONDS)
    resume(leader.process)
    wait_for(lambda: "rolling back" in leader.log_path.read_text()[log_length:], "the rollback")
    await_current(group)
    with Client(leader.port) as client:
        client("READONLY")
        assert client("MGET", "uncommitted", "later") == [None, "1"]


def replace_node(deployment: Deployment) -> None:
    """The runbook for a dead node."""
    group = deployment.groups[0]
    leader = group.leader()
    # The new node must need a snapshot.
    wait_for(lambda: int(leader.info()["raft_purged_index"] or 0) > 0 or not slow_call(leader, "SAVE"), "a purge")
    node_id, node = next(pair for pair in enumerate(group.nodes, 1) if pair[1] is not leader)
    start_empty(node, "--rejoin")
    slow_call(leader, "RAFT", "REPLACE", node_id, node.member_address)
    await_current(group)


def recover(nodes: list[Node], backup: Path) -> None:
    """The runbook for a lost cluster."""
    for node in nodes:
        node.kill()
    doctor.run("check", backup)
    start_empty(nodes[0], "--import", backup)
    for node in nodes[1:]:
        start_empty(node)

    def has_imported() -> bool:
        assert nodes[0].alive(), nodes[0].log_tail()
        return nodes[0].call("DBSIZE") > 0

    wait_for(has_imported, "the import", WAIT_SECONDS)


def move_slots(deployment: Deployment) -> None:
    """Moves all slots but one to the second shard."""
    deployment.shard("MOVE", 1, SLOTS_COUNT - 1, 2)
    wait_for(lambda: deployment.shard("STATUS")["state"] == "stable", "the move", WAIT_SECONDS)
    deployment.await_plans()
    for group in deployment.groups:
        await_current(group)
