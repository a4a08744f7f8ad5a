"""A group that runs below format level 9 refuses a node of this version. Each of the two documented steps upgrades it."""

import pytest
from release.fixtures import unpack
from servers.network import online
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.releases import build_release

from .load import Load
from .members import IDS
from .payments import Payments

pytestmark = [pytest.mark.long, pytest.mark.alone]

# The format level of the first release, and of the last one that cannot run beside this version.
LEVELS = {"0.1.0": 1, "0.7.0": 8}
BRIDGE, BRIDGE_LEVEL = "0.8.0", 9
UNRAISED_LEVEL = 8


def server_of(version):
    with online():
        return build_release(version)


@pytest.fixture(params=LEVELS)
def version(request):
    return request.param


@pytest.fixture
def bridged(cluster, version):
    """The directories of an older release, which run with 0.8.0 and have had no RAFT UPGRADE. That leaves them at level 8."""
    unpack(f"release-{version}/cluster", cluster.folder)
    for node in IDS:
        # The fixtures age, and their keys have TTLs.
        cluster.nodes[node].extra += ("--holdfast-clock-ahead-max", "0")
    cluster.start_all([server_of(BRIDGE)] * len(IDS))
    cluster.expect_level(UNRAISED_LEVEL)
    return cluster


def test_a_refused_group_is_upgraded_by_stopping_all_nodes(bridged, server):
    with Load(bridged) as load:
        expect_refusal(bridged, load, server, server_of(BRIDGE), UNRAISED_LEVEL)
        restart_all(bridged, server)
        check_raised(bridged, load)
    load.check()


def test_a_refused_group_is_upgraded_by_raft_upgrade_and_a_roll(bridged, server):
    with Load(bridged) as load:
        expect_refusal(bridged, load, server, server_of(BRIDGE), UNRAISED_LEVEL)
        wait_for(lambda: bridged.client(1)("RAFT", "UPGRADE"), "RAFT UPGRADE")
        bridged.expect_level(BRIDGE_LEVEL)
        for node in IDS:
            bridged.stop(node)
            bridged.start(node, server)
            load.wait_for_progress()
        check_raised(bridged, load)
    load.check()


def test_a_group_of_an_older_binary_refuses_a_new_node(cluster, version, server):
    older = server_of(version)
    cluster.start_all([older] * len(IDS))
    with Load(cluster) as load:
        expect_refusal(cluster, load, server, older, LEVELS[version])
        restart_all(cluster, server)
        check_raised(cluster, load)
    load.check()


def expect_refusal(cluster, load, new, old, level):
    """Node 3 gets the new binary and exits. Nothing is marked, so the old binary runs there again."""

    def identities():
        return [(cluster.directory(node) / "identity").read_bytes() for node in IDS]

    cluster.transfer(1)
    load.wait_for_progress()
    cluster.stop(3)
    before, log_length = identities(), len(cluster.log(3))
    assert cluster.launch(3, new).wait(timeout=WAIT_SECONDS_MAX) != 0
    reason = cluster.log(3)[log_length:]
    assert "RAFT UPGRADE" in reason and BRIDGE in reason, reason
    assert identities() == before
    cluster.start(3, old)
    load.wait_for_progress()
    assert [cluster.identity(node) for node in IDS] == [f"holdfast-identity {level}"] * len(IDS)


def restart_all(cluster, program):
    for node in IDS:
        cluster.stop(node)
    cluster.start_all([program] * len(IDS))


def check_raised(cluster, load):
    cluster.expect_level(BRIDGE_LEVEL)
    with Payments.through_each_node(cluster) as payments:
        payments.wait_for_progress()
        load.wait_for_progress()
    payments.check()
