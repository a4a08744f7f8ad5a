"""A rolling upgrade with read leases, and the way back. Leaders and followers of both versions grant and use them."""

import pytest
from servers.polling import wait_for

from .load import Load
from .members import IDS, Cluster

pytestmark = [pytest.mark.long, pytest.mark.alone]

ROUNDS = 50


def test_every_follower_uses_leases_and_is_never_stale(cluster, old, server):
    for node in IDS:
        cluster.nodes[node].extra += ("--holdfast-read-leases", "yes")
    cluster.start_all([old] * len(IDS))
    with Load(cluster) as load:
        for program in (server, old):
            for node in IDS:
                cluster.stop(node)
                cluster.start(node, program)
                for leader in IDS:
                    cluster.transfer(leader)
                    check_reads(cluster, leader)
                    load.wait_for_progress()
    load.check()


def check_reads(cluster: Cluster, leader: int) -> None:
    """Every node shows each write at once, and exactly the followers use a lease."""
    holders = set(IDS) - {leader}
    clients = {node: cluster.client(node) for node in IDS}

    def leased_reads(node: int) -> int:
        return int(clients[node].info()["read_lease_reads"])

    def write_and_read() -> None:
        count = clients[leader]("INCR", "leased")
        for node, client in clients.items():
            assert client("GET", "leased") == str(count), f"node {node} is stale under node {leader}"
            assert client("GET", "absent") is None

    before = {node: leased_reads(node) for node in IDS}

    def users() -> set[int]:
        write_and_read()
        return {node for node in IDS if leased_reads(node) > before[node]}

    wait_for(lambda: users() >= holders, f"leases at {holders}")
    for _ in range(ROUNDS):
        write_and_read()
    assert users() == holders, f"under node {leader}, not only {holders} use a lease"
