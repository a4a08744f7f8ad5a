"""Runs a transfer with redis-py and ioredis at default settings: plain through a follower, and on two shards."""

import json
import pathlib
import subprocess
import sys

from cluster.workers.packages import environment_with_packages
from servers.shards import WAIT_SECONDS_MAX, spread_tags, wait_for

_PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"
_COMMANDS = {
    "redis-py": [sys.executable, _PROGRAMS / "with_redis_py.py"],
    "ioredis": ["node", _PROGRAMS / "with_ioredis.js"],
}
# A program takes its mode, a port and a prefix for its keys. It prints what each of its steps returned or raised.
_EXPECTED = {
    "transfer": ["OK", 70, 30, "OK", "1-1"],
    "retry": ["OK", 70, 30, "OK", "1-1"],
    "overdraft": "ROLLEDBACK 4 ASSERT failed",
    "retry of the overdraft": "ROLLEDBACK 4 ASSERT failed",
    "bad journal id": "ROLLEDBACK 5 ERR The ID specified in XADD is equal or smaller than the target stream top item",
    "atomic": "ROLLEDBACK 3 WRONGTYPE Operation against a key holding the wrong kind of value",
    "balances": ["70", "30"],
    "journal": 1,
}


def test_transfer_through_a_follower(start_group, options):
    follower = start_group(*options).followers()[0]
    wait_for(lambda: follower.call("DBSIZE") == 0, "the follower")
    _run_programs("plain", follower.port, ["bank"])


def test_transfer_on_two_shards(start_deployment, options):
    deployment = start_deployment(2, *options, size=1)
    deployment.join_all()
    _run_programs("cluster", deployment.nodes[0].port, spread_tags(2))


def _run_programs(mode, port, tags):
    environment = environment_with_packages()
    for library, command in _COMMANDS.items():
        for tag in tags:
            line = [*command, mode, str(port), f"{{{tag}}}{library}:"]
            output = subprocess.check_output(line, env=environment, timeout=WAIT_SECONDS_MAX)
            assert json.loads(output) == _EXPECTED, (library, tag)
