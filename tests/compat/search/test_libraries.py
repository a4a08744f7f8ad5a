"""Unmodified libraries save and find their data on three nodes at default settings.

Each stage saves the data of a new user, and then finds that of all users so far. The programs get the users
as arguments, and the server in REDIS_OM_URL, without which Redis OM would also connect to the default port.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from servers.pinned import install_pinned
from servers.shards import Deployment, Group, Node

_PROGRAMS = Path(__file__).resolve().with_name("programs")
_STAGE_SECONDS_MAX = 180


def install() -> Path:
    return install_pinned("search", _PROGRAMS)


def check(binary: str) -> None:
    # LangGraph's two implementations give different indexes the same names, so they cannot share a database.
    _run_stages(binary, [[sys.executable, "-S", "applications.py"]])
    _run_stages(binary, [["node", "redis_om.js"], ["node", "langchain.js"]])


def _run_stages(binary: str, programs: list[list[str]]) -> None:
    packages = install()
    # Other variables could point the libraries at another server, or turn on LangSmith's tracing.
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": packages / "python", "NODE_PATH": packages / "node_modules"}
    users = []
    with Deployment(binary, groups_count=1) as deployment:
        for stage, node in _stages(deployment.groups[0]):
            # The libraries must escape this punctuation in queries.
            users.append(f"user-{len(users)}@example")
            environment["REDIS_OM_URL"] = f"redis://{node.address}"
            for program in programs:
                subprocess.run([*program, *users], cwd=_PROGRAMS, env=environment, check=True, timeout=_STAGE_SECONDS_MAX)
                print(f"ok: {program[-1]} {stage}", flush=True)


def _stages(group: Group) -> Iterator[tuple[str, Node]]:
    leader = group.leader()
    yield "through a follower", next(node for node in group.nodes if node is not leader)
    group.leader().kill()
    yield "after a kill of the leader", group.leader()
    group.leader().call("SAVE")
    for node in group.nodes:
        node.kill()
    group.start()
    yield "after a kill of all nodes", group.leader()
