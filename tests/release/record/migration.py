"""The writes of format levels 7 to 9: the copy of a Redis Cluster with its state, note and sealed password, the stages of an import, a purge with its sender, and audit records."""

from pathlib import Path

from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import Client
from servers.wire import encode

from .nodes import Nodes

SETTINGS = {"snapshot_": ("holdfast-accept-failover", "yes"), "log_": ("holdfast-psync-command", "renamed")}
# `migrate` writes JSON in hexadecimal.
NOTE = b"{}".hex()
IMPORT_OPTIONS = ("--holdfast-files-dir", "../files", "--maxmemory", "64mb")
# It exceeds `maxmemory`, so the next command fails. No dry run finds that, because a dry run skips scripts.
LARGE_WRITE = ("EVAL", "redis.call('SETRANGE', 'large', 90000000, 'x')", 0)


def redis_cluster(port: int, directory: Path) -> Node:
    """The only node of a Redis Cluster, not started yet. It takes the next port too."""
    options = ("--cluster-enabled", "yes", "--cluster-port", str(port + 1), "--repl-diskless-sync-delay", "0")
    return Node("redis-server", options=options, mode="volatile", port=port, directory=directory)


def copy_and_promote(nodes: Nodes, redis: Node) -> None:
    """The snapshots are of a copy of `redis`, after a purge. The logs have its promotion, and so has a later snapshot of node 3."""
    redis.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_for(lambda: redis.call("SET", "snapshot_copied", "one"), "the Redis Cluster")
    leader = nodes.clients()[0]
    leader("HOLDFAST", "HISTORY", "PURGE")
    wait_for(lambda: all(it.info()["history_last_purge_time_ms"] != "0" for it in nodes.nodes), "the purge")
    leader("CONFIG", "SET", *SETTINGS["snapshot_"])
    # Redis has no password, and accepts any if the user is named.
    leader("CONFIG", "SET", "masteruser", "default", "masterauth", "first")
    leader("REPLICAOF", "127.0.0.1", redis.port, "CLUSTER")
    wait_for(lambda: leader.info()["master_link_status"] == "up" and leader("EXISTS", "snapshot_copied"), "the copy")
    leader("HOLDFAST", "NOTE", NOTE)
    for client in nodes.clients():
        wait_for(lambda client=client: client("SAVE"), "the end of another snapshot")

    redis.call("SET", "log_copied", "two")
    leader, follower, _ = nodes.clients()
    leader("REPLICAOF", "NO", "ONE")
    leader("ACL", "SETUSER", "operator", "on", ">password", "~*", "+@all", "-holdfast|note")
    follower("AUTH", "operator", "password")
    follower("CONFIG", "SET", *SETTINGS["log_"])
    follower("CONFIG", "SET", "masterauth", "second")
    follower("SELECT", 3)
    follower("FLUSHDB")
    nodes.clients()
    wait_for(lambda: nodes.nodes[2].call("SAVE"), "the end of another snapshot")


def copy_state(client: Client) -> list[str]:
    """The lines of INFO that show the record of the copy."""
    return [f"{name}:{value}" for name, value in client.info().items() if name.startswith("holdfast_copy_")]


def reads(client: Client) -> list:
    """Pairs of command and reply that every node gives."""
    commands = [
        ["DBSIZE"],
        ["MGET", "snapshot_copied", "log_copied"],
        ["DEBUG", "DIGEST"],
        ["ACL", "LIST"],
        ["CONFIG", "GET", "masterauth"],
        *(["CONFIG", "GET", name] for name, _ in SETTINGS.values()),
    ]
    return [[command, client(*command)] for command in commands]


def continuation(client: Client) -> list:
    """Pairs of command and reply that only a promoted copy gives."""
    command = ["APPEND", "log_copied", "more"]
    return [[command, client(*command)]]


def write_imports(files: Path) -> None:
    """Creates the `holdfast-files-dir` of `IMPORT_OPTIONS`."""
    first, second = encode("SET", "a", 1), encode("SET", "b", 2)
    files.mkdir()
    (files / "whole.aof").write_bytes(first + second)
    (files / "failing.aof").write_bytes(first + encode(*LARGE_WRITE) + second)


def log_failed_import(client: Client, directory: Path) -> None:
    """Logs an import that ends, and one that fails halfway."""
    for name, status in (("whole.aof", "ok"), ("failing.aof", "err")):
        client("HOLDFAST", "IMPORT", name, "FLUSH")
        wait_for(lambda: client.info()["transfer_in_progress"] == "0", "the import")
        assert client.info()["import_last_status"] == status
    _await_stage(directory, b"interrupted")


def save_running_import(client: Client, directory: Path) -> None:
    """Takes a snapshot while a pause holds the keys of an import back."""
    # In one write, so that the pause begins before the import's task.
    client.socket.sendall(encode("HOLDFAST", "IMPORT", "whole.aof", "FLUSH") + encode("CLIENT", "PAUSE", 600_000, "WRITE"))
    assert [client.stream.readline() for _ in range(2)] == [b"+Background import started\r\n", b"+OK\r\n"]
    _await_stage(directory, b"running")
    client("SAVE")
    assert any(b"hf-import" in file.read_bytes() for file in directory.glob("snapshot-*.rdb"))


def _await_stage(directory: Path, stage: bytes) -> None:
    effect = encode("HOLDFAST.IMPORT", stage)
    wait_for(lambda: any(effect in segment.read_bytes() for segment in directory.glob("wal/*.seg")), "the logged stage")
