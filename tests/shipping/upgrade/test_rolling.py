"""Upgrades a cluster of each release under load, and checks that no acknowledged write is lost.

    python3 tests/upgrade [--server PATH] [--release VERSION | --old PATH]

Without --old, the released servers are built from git history into the target directory.
"""

import argparse
import shutil
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from forwarding import check_forwarding
from leases import check_leases
from load import Load
from members import IDS, NEWCOMER, Cluster
from servers import target_directory, temporary_directory
from servers.polling import wait_for
from servers.releases import COMMITS, build_release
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

    return wait_for(attempt, "a leader")


def expect_refusal(client, command, *parts):
    reply = answer(client, command)
    assert all(part in reply for part in parts), f"{command} answered {reply}, without {parts}"


def expect_level(cluster, level):
    for node in IDS:
        wait_for(lambda node=node: cluster.level(node) == level, f"level {level} at node {node}")
        assert cluster.identity(node) == f"holdfast-identity {level}"


def rolling_upgrade(cluster, load, old, new, old_level):
    """Returns the new format level."""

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
    expect_refusal(cluster.client(3), ["RAFT", "UPGRADE"], f"node 1 supports only level {old_level}")
    lead(3)
    expect_refusal(cluster.client(3), ["RAFT", "UPGRADE"], "node 1 supports only", "node 2 supports only")

    step("two new nodes; the old leader is killed")
    replace(2, new)
    lead(1)
    cluster.kill(1)
    cluster.start(1, new)
    lead(2)
    expect_level(cluster, old_level)

    step("back to the old version on the node that has led")
    replace(2, old)
    lead(2)
    lead(1)
    expect_refusal(cluster.client(3), ["RAFT", "UPGRADE"], f"node 2 supports only level {old_level}")
    replace(2, new)

    step("a member is down")
    cluster.transfer(1)
    cluster.stop(3)
    expect_refusal(cluster.client(2), ["RAFT", "UPGRADE"], "node 3 does not answer")
    cluster.start(3, new)
    expect_level(cluster, old_level)

    step("RAFT UPGRADE")
    cluster.transfer(1)
    for node in (2, 1):
        assert answer(cluster.client(node), ["RAFT", "UPGRADE"]) == "OK"
    new_level = int(cluster.client(1).info()["raft_format_level_max"])
    expect_level(cluster, new_level)
    lead(3)
    replace(3, new)
    return new_level


def old_version_is_refused(cluster, old, new, new_level):
    step("the old version refuses an upgraded directory")
    cluster.stop(2)
    before, log_length = cluster.files(2), len(cluster.log(2))
    assert cluster.launch(2, old).wait(timeout=60) != 0
    # Release 0.1.0 quotes the line that it does not know.
    reason = cluster.log(2)[log_length:]
    assert f"holdfast-identity {new_level}" in reason or f"level {new_level} is newer" in reason, reason
    assert cluster.files(2) == before
    cluster.start(2, new)

    step("the cluster refuses an old node")
    cluster.launch(NEWCOMER, old)
    wait_for(lambda: "newer than node 4 supports" in cluster.log(NEWCOMER), "the old node's complaint")
    address = cluster.nodes[NEWCOMER].member_address
    expect_refusal(cluster.client(1), ["RAFT", "ADD", NEWCOMER, address], "newer than node 4 supports")
    cluster.kill(NEWCOMER)


def mixed_bootstrap(cluster, programs, new, old_level):
    step(f"a new cluster with an old member stays at level {old_level}")
    cluster.start_all(programs)
    for node in IDS:
        cluster.transfer(node)
        assert cluster.client(node % len(IDS) + 1)("INCR", "leaders") == node
    for node, program in zip(IDS, programs, strict=True):
        assert cluster.identity(node) == f"holdfast-identity {old_level}"
        assert program != new or cluster.level(node) == old_level


def old_member_lacks_a_database(cluster, old, new):
    step("a new leader refuses a database that an old member lacks")
    cluster.nodes[3].extra += ("--databases", "4")
    cluster.start_all([new, new, old])
    cluster.transfer(1)
    for node in (1, 2):
        client = cluster.client(node)
        wait_for(lambda it=client: "databases" in it.info()["config_differs_between_nodes"], "the difference")
        expect_refusal(client, ["SELECT", 4], "out of range")
        assert [client("SELECT", 3), client("INCR", "near")] == ["OK", node]
    cluster.wait_until_current(3)


def check_upgrade(old, new):
    folder = temporary_directory("upgrade")
    print(f"data and server logs: {folder}", flush=True)
    with Cluster(folder / "rolling") as cluster:
        cluster.start_all([old] * len(IDS))
        old_level = int(cluster.identity(1).split()[1])
        step(f"from {old}, at format level {old_level}")
        with Load(cluster) as load:
            new_level = rolling_upgrade(cluster, load, old, new, old_level)
            old_version_is_refused(cluster, old, new, new_level)
        step("every node has every acknowledged write, also after all are killed")
        load.check()
        for node in IDS:
            cluster.kill(node)
        cluster.start_all([new] * len(IDS))
        expect_level(cluster, new_level)
        load.check()
    for name, programs in (("old-first", [old, new, new]), ("old-last", [new, new, old])):
        with Cluster(folder / name) as cluster:
            mixed_bootstrap(cluster, programs, new, old_level)
    with Cluster(folder / "databases") as cluster:
        old_member_lacks_a_database(cluster, old, new)
    step("read leases, with leaders of both releases")
    with Cluster(folder / "leases") as cluster:
        check_leases(cluster, old, new)
    shutil.rmtree(folder)
    print(f"passed: {load.summary()}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--release", choices=COMMITS, action="append", help="by default, all")
    source.add_argument("--old", type=Path, help="the holdfast binary of any release")
    arguments = parser.parse_args()
    if not arguments.server.is_file():
        parser.error(f"{arguments.server} does not exist")
    for old in [arguments.old] if arguments.old else map(build_release, arguments.release or COMMITS):
        check_upgrade(old, arguments.server)


if __name__ == "__main__":
    main()
