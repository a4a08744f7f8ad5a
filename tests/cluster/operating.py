"""What operators do with whole clusters. Each check gets the binary, and makes a cluster of its own."""

import contextlib
import os
import random
import re
import shutil
import socket
import subprocess
import time

import redis

from nodes import FIRST_PORT, Cluster, eventually
from servers import repository_root, temporary_directory

_SECONDS_MAX = 30
_SNAPSHOT_BYTES = 6_000_000
_SENT_PER_SECOND = 1_500_000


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
        for node in lost:
            cluster.start(node)
        cluster.client(cluster.leader(among=lost)).set("kept", "in the old cluster")
        cluster.start(survivor)
        eventually(lambda: all("was forced into a new cluster" in cluster.log(node).read_text() for node in lost), _SECONDS_MAX)
        for node in lost:
            cluster.kill(node)
        for node in lost:
            cluster.start(node, "--rejoin")
            cluster.take_in(node, cluster.client(cluster.leader(among=[survivor])))
        cluster.kill(survivor)
        assert cluster.client(cluster.leader()).mget("kept", "starts") == ["before", "2"]


def a_node_alone_grows_into_a_cluster(binary):
    """Its log no longer reaches back to the beginning, and its snapshots are older than the cluster."""
    with Cluster(binary, count=1) as cluster:
        cluster.kill(1)
        shutil.rmtree(cluster.directory / "node1")
        cluster.start(1, "--cluster", "")
        _outgrow_the_log(cluster.client(cluster.leader()))
        for once in ([], ["--force-new-cluster"]):
            assert cluster.log(1).read_text().count("stops any backup") == len(once)
            for node in list(cluster.processes):
                cluster.kill(node)
            cluster.start(1, *once)
            leader = cluster.client(cluster.leader(among=[1]))
            newcomer = cluster.start_another()
            cluster.add(newcomer, leader)
            eventually(lambda: _answer(cluster.ports[newcomer], ["READONLY"], ["GET", "kept"]) == b"before", _SECONDS_MAX)
            assert "receiving a snapshot" in cluster.log(newcomer).read_text()


def _outgrow_the_log(client):
    client.set("kept", "before")
    for _ in range(3):
        for _ in range(300):
            client.set("filler", "x" * 10_000)
        client.save()


def a_forgotten_option_forces_no_second_cluster(binary):
    """A service manager starts the survivor as before, when the others have long joined it."""
    with Cluster(binary) as cluster:
        survivor = cluster.leader()
        for node in cluster.ports:
            cluster.kill(node)
        cluster.start(survivor, "--force-new-cluster")
        for node in cluster.ports.keys() - {survivor}:
            cluster.start(node, "--rejoin")
            cluster.take_in(node, cluster.client(cluster.leader(among=[survivor])))
        cluster.kill(survivor)
        cluster.client(cluster.leader()).set("written", "meanwhile")
        cluster.start(survivor, "--export", str(cluster.directory / "refused.rdb"))
        cluster.refuses_to_start(survivor)
        cluster.start(survivor, "--force-new-cluster")
        eventually(lambda: _answer(cluster.ports[survivor], ["GET", "written"]) == b"meanwhile")


def a_forgotten_option_empties_no_member(binary):
    """The node that rejoined is started as before, and is needed for the majority."""
    with Cluster(binary) as cluster:
        node, leader = cluster.follower(), cluster.leader()
        cluster.kill(node)
        cluster.start(node, "--rejoin")
        address = f"127.0.0.1:{cluster.ports[node]}:{cluster.peers[node]}"
        eventually(lambda: _answer(cluster.ports[leader], ["RAFT", "REPLACE", node, address]) == b"OK")
        cluster.client(leader).set("kept", "before")
        cluster.kill(node)
        cluster.kill(leader)
        cluster.start(node, "--rejoin")
        assert cluster.client(cluster.leader()).get("kept") == "before"


def idle_clients_of_a_node_that_comes_to_lead_miss_nothing(binary):
    """The old leader hangs, so its connections stay open: watches move, and subscribers are closed."""
    with Cluster(binary) as cluster:
        old = cluster.leader()
        others = [node for node in cluster.ports if node != old]
        watchers = {node: cluster.client(node, single_connection_client=True) for node in others}
        listeners = {node: socket.create_connection(("127.0.0.1", cluster.ports[node]), 10) for node in others}
        for node in others:
            watchers[node].execute_command("WATCH", "balance")
            listeners[node].sendall(b"SUBSCRIBE news\r\n")
            assert b"news" in listeners[node].recv(100)
        time.sleep(4)
        cluster.pause(old)
        new = cluster.leader(among=others)
        cluster.client(new).set("balance", 100)
        for node in others:
            assert listeners[node].recv(100) == b"", f"node {node} lets a subscriber wait in vain"
            for words in (["MULTI"], ["SET", "balance", 1]):
                watchers[node].execute_command(*words)
            assert watchers[node].execute_command("EXEC") is None, f"node {node} lost an update; node {new} leads"


def a_start_that_is_refused_changes_nothing(binary):
    """Neither one that was to force a new cluster, nor one that was to rejoin on another node's directory."""
    with Cluster(binary) as cluster:
        node = cluster.follower()
        cluster.kill(node)
        with socket.create_server(("127.0.0.1", cluster.peers[node])):
            cluster.start(node, "--force-new-cluster")
            assert "cannot listen for peers" in cluster.refuses_to_start(node)
        cluster.start(node, "--rejoin", "--import", str(cluster.directory / "dump.rdb"))
        assert "--import is for a single node" in cluster.refuses_to_start(node)
        cluster.start(node, "--rejoin", "--node-id", str(cluster.leader()))
        assert f"belongs to node {node}" in cluster.refuses_to_start(node)
        cluster.start(node)
        cluster.all_follow()


def a_follower_shows_no_keyspace_that_it_has_not_rebuilt(binary):
    """Without a leader it does not know what of its log counts."""
    with Cluster(binary) as cluster:
        node = cluster.follower()
        with cluster.client(cluster.leader(), single_connection_client=True) as leader:
            leader.set("kept", "yes")
            assert leader.wait(2, 10_000) == 2
        for one in cluster.ports:
            cluster.kill(one)
        cluster.start(node)
        eventually(lambda: _answer(cluster.ports[node], ["READONLY"]))
        assert _answer(cluster.ports[node], ["READONLY"], ["EXISTS", "kept"]) is None
        _answer(cluster.ports[node], ["SHUTDOWN", "SAVE"])
        assert cluster.processes[node].wait(_SECONDS_MAX) == 0
        for one in cluster.ports:
            cluster.start(one)
        eventually(lambda: _answer(cluster.ports[node], ["READONLY"], ["EXISTS", "kept"]), _SECONDS_MAX)


def a_leader_is_replaced_by_the_next_one(binary):
    """The newcomer has its id, on another address."""
    with Cluster(binary) as cluster:
        cluster.all_follow()
        old, asked = cluster.leader(), cluster.client(cluster.follower(), socket_timeout=_SECONDS_MAX)
        retired = cluster.processes.pop(old)
        cluster.processes[0] = retired  # it goes with the cluster
        cluster.ports[old], cluster.peers[old] = FIRST_PORT + 4, FIRST_PORT + 14
        cluster.start(old, "--rejoin", "--dir", str(cluster.directory / "newcomer"))
        eventually(lambda: _answer(cluster.ports[old], ["READONLY"]))
        asked.execute_command("RAFT", "REPLACE", old, f"127.0.0.1:{cluster.ports[old]}:{cluster.peers[old]}")
        cluster.kill(0)
        cluster.all_follow()
        cluster.kill(next(node for node in cluster.ports if node != old))
        cluster.leader()


def peer_ports_need_not_be_listed(binary):
    """`--peer-port` on each node says them."""
    with Cluster(binary) as cluster:
        listed = " ".join(f"{node}=127.0.0.1:{port}" for node, port in cluster.ports.items())
        for node in cluster.ports:
            cluster.kill(node)
            shutil.rmtree(cluster.directory / f"node{node}")
        for node, port in cluster.peers.items():
            cluster.start(node, "--cluster", listed, "--peer-port", str(port), "--init")
        cluster.all_follow()


def a_follower_that_cannot_stay_equal_stops(binary):
    """While it was down, the others wrote to a database beyond those that it would add. They go on."""
    with Cluster(binary) as cluster:
        node = cluster.follower()
        cluster.kill(node)
        for other in cluster.ports.keys() - {node}:
            cluster.kill(other)
        for other in cluster.ports.keys() - {node}:
            cluster.start(other, "--databases", "65537")
        leader = cluster.client(cluster.leader(), db=65536)
        leader.incr("far")
        cluster.start(node)
        assert cluster.processes.pop(node).wait(_SECONDS_MAX) != 0
        assert "this node has diverged" in cluster.log(node).read_text()
        assert leader.incr("far") == 2


def shutdown_save_waits_for_no_majority(binary):
    """The last of three nodes to go still holds a write."""
    with Cluster(binary) as cluster:
        leader = cluster.leader()
        for node in cluster.ports.keys() - {leader}:
            cluster.pause(node)
        with socket.create_connection(("127.0.0.1", cluster.ports[leader])) as writer:
            writer.sendall(b"SET held 1\r\n")
            _answer(cluster.ports[leader], ["SHUTDOWN", "SAVE"])
            assert cluster.processes[leader].wait(_SECONDS_MAX) == 0


@contextlib.contextmanager
def _follower_behind_the_log(binary):
    """A cluster, and a node of it that is down and needs a snapshot; which it must have in the end."""
    options = ("--holdfast-transfer-rate-limit", str(_SENT_PER_SECOND), "--holdfast-lagging-log-bytes-max", "0")
    count = 400
    with Cluster(binary, options=(*options, "--holdfast-snapshot-generations", "1")) as cluster:
        follower, leader = cluster.follower(), cluster.client(cluster.leader())
        cluster.kill(follower)
        for number in range(count):
            leader.set(f"value{number}", random.randbytes(_SNAPSHOT_BYTES // count))
        leader.save()
        eventually(lambda: leader.info("raft")["raft_purged_index"] > count / 2)
        yield cluster, follower
        last = ["STRLEN", f"value{count - 1}"]
        eventually(lambda: _answer(cluster.ports[follower], ["READONLY"], last) == _SNAPSHOT_BYTES // count, _SECONDS_MAX)


def a_snapshot_is_sent_no_faster_than_allowed(binary):
    """Only a lower bound is asked, which no slow machine can break."""
    with _follower_behind_the_log(binary) as (cluster, follower):
        began = time.monotonic()
        cluster.start(follower)
        eventually(lambda: "snapshot loaded" in cluster.log(follower).read_text(), _SECONDS_MAX)
        took = time.monotonic() - began
        assert took >= 0.8 * _SNAPSHOT_BYTES / _SENT_PER_SECOND, f"it was there after {took:.1f} s"


def a_transfer_goes_on_where_it_broke(binary):
    """The follower is killed when it has half of the snapshot."""
    with _follower_behind_the_log(binary) as (cluster, follower):
        cluster.start(follower)
        directory = cluster.directory / f"node{follower}"
        eventually(lambda: any(file.stat().st_size > _SNAPSHOT_BYTES / 2 for file in directory.glob("incoming-*")), _SECONDS_MAX)
        cluster.kill(follower)
        cluster.start(follower)
        eventually(lambda: re.search(r"receiving a snapshot.* resumed_at=[1-9]", cluster.log(follower).read_text()), _SECONDS_MAX)


def a_replacement_whose_newcomer_dies_is_answered(binary):
    """It is still being sent the snapshot."""
    with _follower_behind_the_log(binary) as (cluster, follower):
        link = cluster.client(cluster.leader(), socket_timeout=_SECONDS_MAX).connection_pool.get_connection("RAFT")
        cluster.start(follower, "--rejoin")
        eventually(lambda: _answer(cluster.ports[follower], ["READONLY"]))
        link.send_command("RAFT", "REPLACE", follower, f"127.0.0.1:{cluster.ports[follower]}:{cluster.peers[follower]}")
        eventually(lambda: "receiving a snapshot" in cluster.log(follower).read_text(), _SECONDS_MAX)
        cluster.kill(follower)
        # On a machine that stood still the snapshot may have come meanwhile.
        try:
            link.read_response()
        except redis.ResponseError as error:
            assert "has no vote yet" in str(error), error
        cluster.start(follower)


def a_read_waits_for_no_entries_of_a_leader_that_has_gone(binary):
    """The follower has been told where the log ends, and is still being sent the snapshot."""
    with _follower_behind_the_log(binary) as (cluster, follower):
        others = cluster.ports.keys() - {follower}
        cluster.start(follower)
        # The peer port opens first.
        eventually(lambda: _answer(cluster.ports[follower], ["READONLY"]))
        eventually(lambda: "receiving a snapshot" in cluster.log(follower).read_text(), _SECONDS_MAX)
        with socket.create_connection(("127.0.0.1", cluster.ports[follower]), _SECONDS_MAX) as link, link.makefile("rb") as replies:
            link.sendall(b"READONLY LINEARIZABLE\r\nEXISTS value0\r\n")
            assert replies.readline() == b"+OK\r\n"
            time.sleep(0.3)
            for node in others:
                cluster.kill(node)
            # On a machine that stood still the snapshot may have come meanwhile.
            assert replies.readline().startswith((b"-CLUSTERDOWN", b"-LOADING", b":1"))
        for node in others:
            cluster.start(node)


def a_client_of_a_follower_that_has_gone_takes_no_element(binary):
    """Whatever it has sent behind the command that waits."""
    with Cluster(binary) as cluster:
        leader = cluster.client(cluster.leader())
        with socket.create_connection(("127.0.0.1", cluster.ports[cluster.follower()]), _SECONDS_MAX) as waiter:
            waiter.sendall(b"BRPOP jobs 0\r\n")
            eventually(lambda: leader.info("clients")["blocked_clients"] == 1)
            waiter.sendall(b"DBSIZE\r\nCLIENT ID\r\n" * 10_000)
        eventually(lambda: leader.info("clients")["blocked_clients"] == 0)
        assert (leader.lpush("jobs", "one"), leader.llen("jobs")) == (1, 1)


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


def the_script_announces_only_nodes_that_serve(binary):
    directory, port = temporary_directory("three-nodes"), FIRST_PORT + 1
    tool = repository_root() / "tools" / "three-nodes"
    environment = {**os.environ, "FIRST_PORT": str(port), "DIR": str(directory / "a cluster")}

    def expect_failure(server):
        failed = subprocess.run([tool, server], env=environment, capture_output=True, text=True, timeout=_SECONDS_MAX, check=False)
        assert (failed.returncode, failed.stdout, "has not started" in failed.stderr) == (1, "", True), failed

    expect_failure(directory / "not-built")
    with subprocess.Popen([tool, binary], env=environment, stdout=subprocess.PIPE, text=True) as script:
        try:
            assert any(line.startswith("three nodes") for line in script.stdout)
            assert _answer(port, ["PING"])
            expect_failure(binary)  # The ports are in use.
            os.kill(int((directory / "a cluster" / "node3.pid").read_text()), 9)
            eventually(lambda: not _answer(port + 2, ["PING"]))
            with subprocess.Popen([directory / "a cluster" / "node3.start"], cwd="/") as node:
                try:
                    eventually(lambda: _answer(port + 2, ["DBSIZE"]) == 0, _SECONDS_MAX)
                finally:
                    node.kill()
        finally:
            script.terminate()
    shutil.rmtree(directory)


def _answer(port, *commands):
    """The reply to the last of some commands on one connection; None after an error."""
    with contextlib.suppress(redis.RedisError), redis.Redis("127.0.0.1", port, socket_timeout=5, single_connection_client=True) as client:
        return [client.execute_command(*words) for words in commands][-1]
    return None


CHECKS = [
    a_survivor_is_forced_to_be_a_new_cluster,
    a_node_alone_grows_into_a_cluster,
    a_forgotten_option_forces_no_second_cluster,
    a_forgotten_option_empties_no_member,
    idle_clients_of_a_node_that_comes_to_lead_miss_nothing,
    a_start_that_is_refused_changes_nothing,
    a_follower_shows_no_keyspace_that_it_has_not_rebuilt,
    a_leader_is_replaced_by_the_next_one,
    peer_ports_need_not_be_listed,
    a_follower_that_cannot_stay_equal_stops,
    shutdown_save_waits_for_no_majority,
    a_snapshot_is_sent_no_faster_than_allowed,
    a_transfer_goes_on_where_it_broke,
    a_replacement_whose_newcomer_dies_is_answered,
    a_read_waits_for_no_entries_of_a_leader_that_has_gone,
    a_client_of_a_follower_that_has_gone_takes_no_element,
    the_script_starts_three_nodes_and_ends_them,
    the_script_announces_only_nodes_that_serve,
]
