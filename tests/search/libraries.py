"""Unmodified libraries save and find their data on three nodes at default settings.

Each stage saves the data of a new user, and then finds that of all users so far. A program in `programs` reads one
line for each stage, with a URL and the users, and answers `ok`. It keeps running because its imports are slow.
"""

import os
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from servers.pinned import install_pinned
from servers.shards import Deployment, Group, Node

_PROGRAMS = Path(__file__).resolve().with_name("programs")
_STAGE_SECONDS_MAX = 180


def install() -> Path:
    return install_pinned("search", _PROGRAMS)


def check(binary: str) -> None:
    packages = install()
    with (
        _program(packages, sys.executable, "-S", _PROGRAMS / "applications.py") as python,
        _program(packages, "node", _PROGRAMS / "redis_om.js") as javascript,
        Deployment(binary, groups_count=1) as deployment,
    ):
        users = []
        for stage, node in _stages(deployment.groups[0]):
            # The libraries must escape this punctuation in queries.
            users.append(f"user-{len(users)}@example")
            for program in (python, javascript):
                print(f"redis://{node.address}", *users, file=program.stdin, flush=True)
                assert select.select([program.stdout], [], [], _STAGE_SECONDS_MAX)[0], f"{program.args[-1]} hangs {stage}"
                assert program.stdout.readline() == "ok\n", f"{program.args[-1]} failed {stage}"
            print(f"ok: {stage}", flush=True)


def _stages(group: Group) -> Iterator[tuple[str, Node]]:
    leader = group.leader()
    yield "through a follower", next(node for node in group.nodes if node is not leader)
    yield "at the leader", group.leader()
    group.leader().kill()
    yield "after a kill of the leader", group.leader()
    group.leader().call("SAVE")
    for node in group.nodes:
        node.kill()
    group.start()
    yield "after a kill of all nodes", group.leader()


@contextmanager
def _program(packages: Path, *command: str | Path) -> Iterator[subprocess.Popen[str]]:
    # Other variables could point the libraries at another server, or turn on LangSmith's tracing.
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": packages / "python", "NODE_PATH": packages / "node_modules"}
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        try:
            yield program
        finally:
            program.kill()
