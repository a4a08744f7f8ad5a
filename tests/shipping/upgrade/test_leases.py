"""A rolling upgrade that turns read leases on. Only upgraded nodes have the option, so only they ask for leases or grant them."""

import pytest
from servers.polling import wait_for

from .load import Load
from .members import IDS, Cluster

pytestmark = [pytest.mark.long, pytest.mark.alone]

# At format level 1, no leader grants a lease.
LEVEL_MIN = 2
ROUNDS = 50


def test_only_new_followers_of_a_new_leader_use_leases(cluster, old, old_level, server):
    cluster.start_all([old] * len(IDS))
    upgraded: set[int] = set()
    with Load(cluster) as load:
        for node in IDS:
            cluster.stop(node)
            cluster.nodes[node].extra += ("--holdfast-read-leases", "yes")
            cluster.start(node, server)
            upgraded.add(node)
            for leader in IDS:
                cluster.transfer(leader)
                holders = upgraded - {leader} if old_level >= LEVEL_MIN and leader in upgraded else set()
                check_reads(cluster, leader, upgraded, holders)
                load.wait_for_progress()
    load.check()


def check_reads(cluster: Cluster, leader: int, upgraded: set[int], holders: set[int]) -> None:
    """Every node shows each write at once, and exactly the holders use a lease."""
    clients = {node: cluster.client(node) for node in IDS}

    def leased_reads(node: int) -> int:
        return int(clients[node].info()["read_lease_reads"])

    def write_and_read() -> None:
        count = clients[leader]("INCR", "leased")
        for node, client in clients.items():
            assert client("GET", "leased") == str(count), f"node {node} is stale under node {leader}"
            assert client("GET", "absent") is None

    before = {node: leased_reads(node) for node in upgraded}

    def users() -> set[int]:
        write_and_read()
        return {node for node in upgraded if leased_reads(node) > before[node]}

    wait_for(lambda: users() >= holders, f"leases at {holders}")
    for _ in range(ROUNDS):
        write_and_read()
    assert users() == holders, f"under node {leader}, not only {holders} use a lease"
