"""Operators' commands that meet a mishap. As in `operating.py`, each check makes a cluster of its own."""

import shutil
import socket
import time

import redis

from nodes import Cluster, eventually


def the_first_node_of_a_grown_cluster_forms_none_when_it_is_wiped(binary):
    """Its command line still names only itself. It serves nothing, and stops at the first call, though it was told RAFT INIT."""
    with Cluster(binary, count=1) as cluster:
        own_list = ("--cluster", f"1=127.0.0.1:{cluster.ports[1]}:{cluster.peers[1]}")
        others = [cluster.start_another() for _ in range(2)]
        for node in others:
            cluster.add(node, cluster.client(1))
            eventually(lambda: not _refusal(cluster.client(1), "RAFT", "PROMOTE", node))  # noqa: B023
        cluster.client(1).execute_command("RAFT", "TRANSFER", others[0])
        for stops_count, is_told in enumerate((False, True), 1):
            if 1 in cluster.processes:
                cluster.kill(1)
            shutil.rmtree(cluster.directory / "node1")
            for node in others:
                cluster.pause(node)
            said_count = len(cluster.log(1).read_text())
            cluster.start(1, *own_list)
            eventually(lambda: "RAFT INIT here" in cluster.log(1).read_text()[said_count:])  # noqa: B023
            time.sleep(3)
            for words in (["SET", "key", "lost"], ["GET", "key"]):
                assert "no leader is known" in _refusal(cluster.client(1), *words)
            if is_told:
                cluster.init(1)
                assert cluster.client(1).set("key", "served at once")
            for node in others:
                cluster.resume(node)
            cluster.refuses_to_start(1)
            assert cluster.log(1).read_text().count("its cluster knows it by another one") >= stops_count


def a_leader_hands_over_though_a_follower_has_just_died(binary):
    """The one that it would have chosen."""
    with Cluster(binary) as cluster:
        cluster.all_follow()
        old = cluster.leader()
        dead, living = sorted(cluster.ports.keys() - {old})
        leader = cluster.client(old)
        leader.wait(2, 10_000)
        cluster.kill(dead)
        leader.execute_command("FAILOVER")
        assert cluster.leader(among=[living]) == living


def a_voter_is_not_removed_when_another_has_just_died(binary):
    """The last two would be no majority."""
    with Cluster(binary) as cluster:
        cluster.all_follow()
        leader = cluster.client(cluster.leader())
        dead, living = cluster.ports.keys() - {cluster.leader()}
        cluster.kill(dead)
        assert "no majority would answer" in _refusal(leader, "RAFT", "REMOVE", living)
        assert leader.set("goes", "on")


def a_change_that_loses_its_majority_is_answered(binary):
    """With what is known: nothing."""
    with Cluster(binary) as cluster:
        cluster.all_follow()
        leading = cluster.leader()
        leader, learner = cluster.client(leading), cluster.start_another()
        cluster.add(learner, leader)
        for node in cluster.ports.keys() - {leading, learner}:
            cluster.pause(node)
        # On a machine that stood still it has been fenced before.
        refusal = _refusal(leader, "RAFT", "REMOVE", learner)
        assert refusal.startswith(("UNKNOWN", "CLUSTERDOWN")), refusal


def a_failover_waits_for_its_target_unless_it_is_aborted(binary):
    """As that of Redis does."""
    with Cluster(binary) as cluster:
        cluster.all_follow()
        old, target = cluster.leader(), cluster.follower()
        leader = cluster.client(old)
        for aborts in (True, False):
            cluster.pause(target)
            leader.execute_command("FAILOVER", "TO", "127.0.0.1", cluster.ports[target], "TIMEOUT", 20_000)
            time.sleep(1)
            assert leader.info("replication")["master_failover_state"] == "waiting-for-sync"
            assert leader.get("served meanwhile") is None
            if aborts:
                leader.execute_command("FAILOVER", "ABORT")
            cluster.resume(target)
            eventually(lambda: leader.info("replication")["master_failover_state"] == "no-failover")
            assert cluster.leader() == (old if aborts else target)


def the_end_of_a_leader_waits_for_no_failover(binary):
    """It hands over to a node that is there."""
    with Cluster(binary) as cluster:
        cluster.all_follow()
        old, dead = cluster.leader(), cluster.follower()
        cluster.kill(dead)
        cluster.client(old).execute_command("FAILOVER", "TO", "127.0.0.1", cluster.ports[dead], "TIMEOUT", 600_000)
        assert cluster.terminate(old) == 0
        assert "leadership was transferred" in cluster.log(old).read_text()


def the_end_of_a_leader_is_handed_over_amid_a_script(binary):
    """One that ends in time is answered, and one that does not is given up."""
    waits = "local began = redis.call('time')[1] while redis.call('time')[1] - began < tonumber(ARGV[1]) do end return 'done'"
    for seconds in (1, 1000):
        # Only in mode 7 does TIME advance within a script.
        with Cluster(binary, options=("--busy-reply-threshold", "10", "--holdfast-compatibility", "7")) as cluster:
            cluster.all_follow()
            old, link = cluster.leader(), cluster.client(cluster.follower()).connection_pool.get_connection("EVAL")
            time.sleep(1.05 - time.time() % 1)
            link.send_command("EVAL", waits, 0, seconds)
            eventually(lambda: _refusal(cluster.client(old), "PING") or link.can_read())  # noqa: B023
            assert cluster.terminate(old) == 0
            assert "leadership was transferred" in cluster.log(old).read_text()
            assert seconds > 1 or link.read_response() == "done"


def peers_are_heard_where_clients_are(binary):
    """At each address of `bind`, be it optional or not, and at no other."""
    with Cluster(binary) as cluster:
        node = cluster.follower()
        for bind in ("127.0.0.2 127.0.0.1", "-127.0.0.1"):
            cluster.kill(node)
            cluster.start(node, "--bind", bind)
            cluster.all_follow()
            with socket.socket() as stranger:
                assert stranger.connect_ex(("127.0.0.3", cluster.peers[node])), f"peers are let in beside {bind}"


def _refusal(client, *words):
    try:
        client.execute_command(*words)
    except redis.ResponseError as error:
        return str(error)
    return ""


CHECKS = [
    the_first_node_of_a_grown_cluster_forms_none_when_it_is_wiped,
    a_leader_hands_over_though_a_follower_has_just_died,
    a_voter_is_not_removed_when_another_has_just_died,
    a_change_that_loses_its_majority_is_answered,
    a_failover_waits_for_its_target_unless_it_is_aborted,
    the_end_of_a_leader_waits_for_no_failover,
    the_end_of_a_leader_is_handed_over_amid_a_script,
    peers_are_heard_where_clients_are,
]
