"""Upgrades a cluster of the released version under load, and checks that no acknowledged write is lost.

    python3 tests/upgrade [--server PATH] [--old PATH]

Without --old, the released server is built from git history into the target directory.
"""

import argparse
import shutil
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from forwarding import check_forwarding
from load import Load
from members import IDS, Cluster, wait_for
from released import build_released
from servers import target_directory, temporary_directory
from servers.resp3 import ReplyError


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

    return wait_for("a leader", attempt)


def expect_refusal(client, command, *parts):
    reply = answer(client, command)
    assert all(part in reply for part in parts), f"{command} answered {reply}, without {parts}"


def expect_level(cluster, level):
    for node in IDS:
        wait_for(f"level {level} at node {node}", lambda node=node: cluster.level(node) == level)
        assert cluster.identity(node) == f"holdfast-identity {level}"


def rolling_upgrade(cluster, load, old, new):
    def replace(node, program):
        # The next program must read this one's snapshot and its log.
        cluster.client(node)("SAVE")
        load.wait_for_progress()
        cluster.stop(node)
        cluster.start(node, program)
        load.wait_for_progress()

    def lead(node):
        cluster.transfer(node)
        check_forwarding(cluster)
        load.wait_for_progress()

    step("one new node: an old leader, then a new one")
    replace(3, new)
    lead(1)
    expect_refusal(cluster.client(3), ["RAFT", "UPGRADE"], "node 1 supports only level 1")
    lead(3)
    expect_refusal(cluster.client(3), ["RAFT", "UPGRADE"], "node 1 supports only", "node 2 supports only")

    step("two new nodes; the old leader is killed")
    replace(2, new)
    lead(1)
    cluster.kill(1)
    cluster.start(1, new)
    lead(2)
    expect_level(cluster, 1)

    step("back to the old version on the node that has led")
    replace(2, old)
    lead(2)
    lead(1)
    expect_refusal(cluster.client(3), ["RAFT", "UPGRADE"], "node 2 supports only level 1")
    replace(2, new)

    step("a member is down")
    cluster.transfer(1)
    cluster.stop(3)
    expect_refusal(cluster.client(2), ["RAFT", "UPGRADE"], "node 3 does not answer")
    cluster.start(3, new)
    expect_level(cluster, 1)

    step("RAFT UPGRADE")
    cluster.transfer(1)
    for node in (2, 1):
        assert answer(cluster.client(node), ["RAFT", "UPGRADE"]) == "OK"
    expect_level(cluster, 4)
    lead(3)
    replace(3, new)


def old_version_is_refused(cluster, old, new):
    step("the old version refuses an upgraded directory")
    cluster.stop(2)
    before = cluster.files(2)
    assert cluster.launch(2, old).wait(timeout=60) != 0
    assert "holdfast-identity 4" in cluster.log(2)
    assert cluster.files(2) == before
    cluster.start(2, new)

    step("the cluster refuses an old node")
    cluster.launch(4, old)
    wait_for("the old node's complaint", lambda: "newer than node 4 supports" in cluster.log(4))
    expect_refusal(cluster.client(1), ["RAFT", "ADD", 4, cluster.address(4)], "newer than node 4 supports")
    cluster.kill(4)


def mixed_bootstrap(cluster, programs, new):
    step("a new cluster with an old member stays at level 1")
    cluster.start_all(programs)
    for node in IDS:
        cluster.transfer(node)
        assert cluster.client(node % len(IDS) + 1)("INCR", "leaders") == node
    for node, program in zip(IDS, programs, strict=True):
        assert cluster.identity(node) == "holdfast-identity 1"
        assert program != new or cluster.level(node) == 1


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    parser.add_argument("--old", type=Path, help="the released holdfast binary")
    arguments = parser.parse_args()
    if not arguments.server.is_file():
        parser.error(f"{arguments.server} does not exist")
    old, new = arguments.old or build_released(), arguments.server
    folder = temporary_directory("upgrade")
    print(f"data and server logs: {folder}", flush=True)
    with Cluster(folder / "rolling") as cluster:
        cluster.start_all([old] * len(IDS))
        with Load(cluster) as load:
            rolling_upgrade(cluster, load, old, new)
            old_version_is_refused(cluster, old, new)
        step("every node has every acknowledged write, also after all are killed")
        load.check()
        for node in IDS:
            cluster.kill(node)
        cluster.start_all([new] * len(IDS))
        expect_level(cluster, 4)
        load.check()
    for name, programs in (("old-first", [old, new, new]), ("old-last", [new, new, old])):
        with Cluster(folder / name) as cluster:
            mixed_bootstrap(cluster, programs, new)
    shutil.rmtree(folder)
    print(f"passed: {load.summary()}")


if __name__ == "__main__":
    main()
