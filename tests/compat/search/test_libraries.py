"""Unmodified libraries save and find their data on three nodes at default settings.

Each stage saves the data of a new user, and then finds that of all users so far. The programs get the users
as arguments, and the server in REDIS_OM_URL, without which Redis OM would also connect to the default port.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from servers.group import Group, Node
from servers.polling import wait_for

_PROGRAMS = Path(__file__).resolve().with_name("programs")
_STAGE_SECONDS_MAX = 180
# LangGraph's two implementations give different indexes the same names, so they cannot share a database.
_COMMANDS = {
    "python": [[sys.executable, "-S", "applications.py"]],
    "javascript": [["node", "redis_om.js"], ["node", "langchain.js"]],
}


@pytest.mark.parametrize("language", _COMMANDS)
def test_data_is_found_after_kills(packages, cluster, language):
    # Other variables could point the libraries at another server, or turn on LangSmith's tracing.
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": packages / "python", "NODE_PATH": packages / "node_modules"}
    users = []
    for node in _stages(cluster):
        # The libraries must escape this punctuation in queries.
        users.append(f"user-{len(users)}@example")
        environment["REDIS_OM_URL"] = f"redis://{node.address}"
        for command in _COMMANDS[language]:
            subprocess.run([*command, *users], cwd=_PROGRAMS, env=environment, check=True, timeout=_STAGE_SECONDS_MAX)


def _stages(group: Group) -> Iterator[Node]:
    """A follower, the leader after a kill of the former one, and the leader after a kill of all nodes."""
    yield group.followers()[0]
    group.leader().kill()
    yield group.leader()
    wait_for(lambda: group.leader().call("SAVE"), "a snapshot")
    group.kill()
    group.start()
    yield group.leader()
