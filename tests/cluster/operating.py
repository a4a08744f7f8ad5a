"""What operators do with whole clusters. Each check gets the binary, and makes a cluster of its own."""

import contextlib
import os
import random
import shutil
import subprocess
import time

import redis

from nodes import FIRST_PORT, Cluster, eventually
from servers import repository_root, temporary_directory

_SECONDS_MAX = 30


def a_survivor_is_forced_to_be_a_new_cluster(binary):
    """It has the data, stays alone over a restart, takes nothing from the old members, and can grow again."""
    with Cluster(binary) as cluster:
        survivor = cluster.follower()
        lost = [node for node in cluster.ports if node != survivor]
        with cluster.client(cluster.leader(), single_connection_client=True) as leader:
            leader.set("kept", "before")
            assert leader.wait(2, 10_000) == 2
        for node in (*lost, survivor):
            cluster.kill(node)
        for number, once in enumerate((["--force-new-cluster"], []), 1):
            cluster.start(survivor, *once)
            with cluster.client(cluster.leader()) as alone:
                assert (alone.get("kept"), alone.incr("starts"), alone.info("raft")["raft_voters"]) == ("before", number, survivor)
            cluster.kill(survivor)
        for node in cluster.ports:
            cluster.start(node)
        cluster.client(cluster.leader(among=lost)).set("kept", "in the old cluster")
        eventually(lambda: any("belongs to cluster" in cluster.log(node).read_text() for node in lost), _SECONDS_MAX)
        for node in lost:
            cluster.kill(node)
        for node in lost:
            cluster.start(node, "--rejoin")
            cluster.take_in(node, cluster.client(cluster.leader(among=[survivor])))
        cluster.kill(survivor)
        assert cluster.client(cluster.leader()).mget("kept", "starts") == ["before", "2"]


def a_snapshot_is_sent_no_faster_than_allowed(binary):
    """Four seconds' worth of it. Only a lower bound is asked, which no slow machine can break."""
    rate, value_bytes, count = 500_000, 5000, 400
    options = ("--holdfast-transfer-rate-limit", str(rate), "--holdfast-lagging-log-bytes-max", "0")
    with Cluster(binary, options=(*options, "--holdfast-snapshot-generations", "1")) as cluster:
        follower, leader = cluster.follower(), cluster.client(cluster.leader())
        cluster.kill(follower)
        for number in range(count):
            leader.set(f"value{number}", random.randbytes(value_bytes))
        leader.save()
        eventually(lambda: leader.info("raft")["raft_purged_index"] > count / 2)
        began = time.monotonic()
        cluster.start(follower)
        eventually(lambda: "snapshot loaded" in cluster.log(follower).read_text(), _SECONDS_MAX)
        took = time.monotonic() - began
        assert took >= 0.8 * count * value_bytes / rate, f"it was there after {took:.1f} s"
        eventually(lambda: _answer(cluster.ports[follower], ["READONLY"], ["STRLEN", f"value{count - 1}"]) == value_bytes)


def the_script_starts_three_nodes_and_ends_them(binary):
    """`tools/three-nodes`, twice on the same data."""
    directory, ports = temporary_directory("three-nodes"), range(FIRST_PORT + 1, FIRST_PORT + 4)
    command = [repository_root() / "tools" / "three-nodes", binary]
    environment = {**os.environ, "FIRST_PORT": str(ports[0]), "DIR": str(directory)}
    for life in (1, 2):
        with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as script:
            try:
                for port in ports:
                    eventually(lambda: _answer(port, ["SADD", "seen", f"{life}:{port}"]) is not None, _SECONDS_MAX)  # noqa: B023
                assert _answer(ports[0], ["SCARD", "seen"]) == life * len(ports)
                assert sorted(_answer(port, ["ROLE"])[0] for port in ports) == [b"master", b"slave", b"slave"]
            finally:
                script.terminate()
        assert not any(_answer(port, ["PING"]) for port in ports), "a node has outlived the script"
    shutil.rmtree(directory)


def _answer(port, *commands):
    """The reply to the last of some commands on one connection; None after an error."""
    with contextlib.suppress(redis.RedisError), redis.Redis("127.0.0.1", port, socket_timeout=5, single_connection_client=True) as client:
        return [client.execute_command(*words) for words in commands][-1]
    return None


CHECKS = [
    a_survivor_is_forced_to_be_a_new_cluster,
    a_snapshot_is_sent_no_faster_than_allowed,
    the_script_starts_three_nodes_and_ends_them,
]
