"""A large set moves between two shards of three nodes, at default settings and while it is written to.

Then the target is made too slow for the link timeout. The plan must fail, say why, and leave the set where it is.
"""

import itertools
import os
import signal
import time
from typing import Any

import pytest
from servers.shards import Deployment, slot_of_tag, wait_for

KEY = "large"
SLOT = slot_of_tag(KEY)
MEMBERS_COUNT = 3_000_000
MEMBERS_PER_COMMAND = 10_000


@pytest.mark.long
def test_a_large_set_moves_unless_the_target_is_too_slow(start_deployment):
    deployment = start_deployment(2)
    deployment.set_mode("strict")
    deployment.add(deployment.groups[1:], "NOREBALANCE")
    for first in range(0, MEMBERS_COUNT, MEMBERS_PER_COMMAND):
        deployment.call_by_key("SADD", KEY, *range(first, first + MEMBERS_PER_COMMAND))
    count = MEMBERS_COUNT + move_under_writes(deployment)
    assert deployment.groups[1].leader().call("SCARD", KEY) == count
    give_up_on_a_slow_target(deployment)
    assert deployment.groups[1].leader().call("SCARD", KEY) == count


def ended_plan(deployment: Deployment) -> Any:
    """The plan, once it has ended."""
    status = deployment.shard("STATUS")
    return status["state"] == "stable" and status["plans"][0]


def move_under_writes(deployment: Deployment) -> int:
    """Moves the set to shard 2, and returns how many members were added meanwhile."""
    began, added = time.monotonic(), itertools.count()

    def write_and_check() -> Any:
        deployment.call_by_key("SADD", KEY, f"added:{next(added)}")
        return ended_plan(deployment)

    deployment.shard("MOVE", SLOT, SLOT, 2)
    plan = wait_for(write_and_check, "the move")
    assert plan["state"] == "done", plan
    aborts = deployment.groups[0].leader().info()["shard_moves_aborted"]
    print(f"moved in {time.monotonic() - began:.1f} s, after {aborts} aborts")
    return next(added)


def give_up_on_a_slow_target(deployment: Deployment) -> None:
    """Tries to move the set back. The target is paused during each copy, so it is too slow on any machine."""
    targets, source = deployment.groups[0].nodes, deployment.groups[1].leader()
    source.call("CONFIG", "SET", "holdfast-shard-link-timeout-ms", 500)
    source.call("SHARD", "MOVE", SLOT, SLOT, 1)

    def is_copying() -> bool:
        return bool(source.info().get("shard_move_stage") == "copy")

    def last_plan() -> Any:
        return source.call("SHARD", "STATUS")["plans"][-1]

    while True:
        wait_for(lambda: is_copying() or last_plan()["state"] in ("failed", "done"), "a copy or the plan's end")
        if not is_copying() and (plan := last_plan())["state"] in ("failed", "done"):
            break
        for target in targets:
            os.kill(target.pid, signal.SIGSTOP)
        wait_for(lambda: not is_copying(), "the abort")
        for target in targets:
            os.kill(target.pid, signal.SIGCONT)
    source.await_log("gave up")
    assert plan["state"] == "failed" and "holdfast-shard-link-timeout-ms" in plan["note"], plan
