"""Upgrades a cluster of the last release under load, and checks that no acknowledged write is lost."""

import subprocess

import pytest
from servers.polling import wait_for
from servers.resp3 import ReplyError

from .forwarding import check_forwarding
from .load import Load
from .members import IDS, NEWCOMER
from .payments import Payments

pytestmark = [pytest.mark.long, pytest.mark.alone]


def step(text):
    print(f"-- {text}", flush=True)


def answer(client, command):
    """The reply or error of a command, which is repeated while there is no leader."""

    def attempt():
        try:
            return client(*command)
        except ReplyError as error:
            if "CLUSTERDOWN" in str(error):
                raise
            return str(error)

    return wait_for(attempt, "a leader")


def expect_refusal(client, command, *parts):
    reply = answer(client, command)
    assert all(part in reply for part in parts), f"{command} answered {reply}, without {parts}"


def rolling_upgrade(cluster, loads, old, new, old_level, new_level):
    def wait_for_progress():
        for load in loads:
            load.wait_for_progress()

    def replace(node, program):
        # The next program must read this one's snapshot and its log.
        cluster.client(node)("SAVE")
        wait_for_progress()
        cluster.stop(node)
        cluster.start(node, program)
        wait_for_progress()

    def lead(node):
        cluster.transfer(node)
        check_forwarding(cluster)
        wait_for_progress()

    def expect_no_upgrade(node, *reasons):
        if old_level < new_level:
            expect_refusal(cluster.client(node), ["RAFT", "UPGRADE"], *reasons)
        else:
            assert answer(cluster.client(node), ["RAFT", "UPGRADE"]) == "OK"

    step("one new node: an old leader, then a new one")
    replace(3, new)
    lead(1)
    expect_no_upgrade(3, f"node 1 supports only level {old_level}")
    lead(3)
    expect_no_upgrade(3, "node 1 supports only", "node 2 supports only")

    step("two new nodes; the old leader is killed")
    replace(2, new)
    lead(1)
    cluster.kill(1)
    cluster.start(1, new)
    lead(2)
    cluster.expect_level(old_level)

    step("back to the old version on the node that has led")
    replace(2, old)
    lead(2)
    lead(1)
    expect_no_upgrade(3, f"node 2 supports only level {old_level}")
    replace(2, new)

    step("back to the old version on all nodes, and forward again")
    for program in (old, new):
        for node in IDS:
            replace(node, program)
        cluster.expect_level(old_level)

    step("a member is down")
    cluster.transfer(1)
    cluster.stop(3)
    expect_no_upgrade(2, "node 3 does not answer")
    cluster.start(3, new)
    cluster.expect_level(old_level)

    step("RAFT UPGRADE")
    cluster.transfer(1)
    for node in (2, 1):
        assert answer(cluster.client(node), ["RAFT", "UPGRADE"]) == "OK"
    assert int(cluster.client(1).info()["raft_format_level_max"]) == new_level
    cluster.expect_level(new_level)
    lead(3)
    replace(3, new)

    if old_level == new_level:
        step("the level has not changed, so the old version still runs")
        replace(3, old)
        lead(3)


def old_version_is_refused(cluster, old, new, new_level):
    step("the old version refuses an upgraded directory")
    cluster.stop(2)
    before, log_length = cluster.files(2), len(cluster.log(2))
    assert cluster.launch(2, old).wait(timeout=60) != 0
    reason = cluster.log(2)[log_length:]
    assert f"level {new_level} is newer" in reason, reason
    assert cluster.files(2) == before
    cluster.start(2, new)

    step("the cluster refuses an old node")
    cluster.launch(NEWCOMER, old)
    wait_for(lambda: "newer than node 4 supports" in cluster.log(NEWCOMER), "the old node's complaint")
    address = cluster.nodes[NEWCOMER].member_address
    expect_refusal(cluster.client(1), ["RAFT", "ADD", NEWCOMER, address], "newer than node 4 supports")
    cluster.kill(NEWCOMER)


def audit(cluster, doctor):
    url = f"redis://{cluster.nodes[1].address}"
    ran = subprocess.run([doctor, "ledger", "audit", url, "wallet"], capture_output=True, text=True, check=False)
    assert ran.returncode == 0 and "wallet is intact" in ran.stdout, ran


def test_a_rolling_upgrade_loses_no_write(cluster, old, old_level, new_level, server, doctor):
    cluster.start_all([old] * len(IDS))
    with Load(cluster) as load, Payments.through_each_node(cluster) as payments:
        payments.wait_for_progress()
        audit(cluster, doctor)
        rolling_upgrade(cluster, (load, payments), old, server, old_level, new_level)
        step("the ledger is guarded")
        for command in (["DEL", "wallet"], ["FLUSHALL"]):
            expect_refusal(cluster.client(2), command, "would change the ledger")
        audit(cluster, doctor)
        if old_level < new_level:
            old_version_is_refused(cluster, old, server, new_level)
    step("every node has every acknowledged write, also after all are killed")
    load.check()
    payments.check()
    for node in IDS:
        cluster.kill(node)
    cluster.start_all([server] * len(IDS))
    cluster.expect_level(new_level)
    load.check()
    payments.check_other_spelling()
    audit(cluster, doctor)
    print(load.summary())


@pytest.mark.parametrize("old_node", [1, 3], ids=["old-first", "old-last"])
def test_a_new_cluster_with_an_old_member_stays_at_its_level(cluster, old, old_level, old_node, server):
    programs = [old if node == old_node else server for node in IDS]
    cluster.start_all(programs)
    for node in IDS:
        cluster.transfer(node)
        assert cluster.client(node % len(IDS) + 1)("INCR", "leaders") == node
    for node in IDS:
        assert cluster.identity(node) == f"holdfast-identity {old_level}"
        assert cluster.level(node) == old_level


def test_a_new_leader_refuses_a_database_that_an_old_member_lacks(cluster, old, server):
    cluster.nodes[3].extra += ("--databases", "4")
    cluster.start_all([server, server, old])
    cluster.transfer(1)
    for node in (1, 2):
        client = cluster.client(node)
        wait_for(lambda it=client: "databases" in it.info()["config_differs_between_nodes"], "the difference")
        expect_refusal(client, ["SELECT", 4], "out of range")
        assert [client("SELECT", 3), client("INCR", "near")] == ["OK", node]
    cluster.wait_until_current(3)
