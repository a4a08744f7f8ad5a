"""Unmodified cluster clients at default settings find the new leader of a single shard, and lose no increment."""

import pytest
from servers.shards import Deployment, wait_for

from .libraries import Libraries
from .redis_tools import await_cli, await_cluster_check, cli


@pytest.fixture(scope="module")
def deployment(server):
    with Deployment(server, 1, options=("--wal-segment-bytes", "4mb", "--cluster-enabled", "yes")) as deployment:
        yield deployment


@pytest.mark.parametrize("mode", ["open", "strict"])
def test_clients_count_before_and_after_a_kill_of_the_leader(deployment, mode):
    [group] = deployment.groups

    def is_read_at_a_follower():
        leader = group.leader()
        wanted = f"MOVED 15495 {leader.address}" if mode == "strict" else mode
        return wanted in cli(group.others(leader)[0], "GET", "a")

    group.start()
    deployment.set_mode(mode)
    follower = group.followers()[0]
    await_cli(follower, ("-c", "SET", "a", mode), "OK")
    wait_for(is_read_at_a_follower, f"a follower's reply in {mode} mode")
    await_cluster_check(follower, 1)
    with Libraries(deployment, mode) as libraries:
        libraries.await_progress()
        group.leader().kill()
        libraries.await_progress()
        libraries.finish()
