"""Runs a transfer with redis-py and ioredis at default settings: plain through a follower, and on two shards."""

import json
import os
import pathlib
import subprocess
import sys

from comparison import require_equal
from packages import install
from servers.shards import WAIT_SECONDS_MAX, Deployment, spread_tags, wait_for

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


def check(binary, options):
    with Deployment(binary, 1, options=options) as deployment:
        leader = deployment.groups[0].leader()
        follower = next(node for node in deployment.nodes if node is not leader)
        wait_for(lambda: follower.call("DBSIZE") == 0, "the follower")
        _run_programs("plain", follower.port, ["bank"])
    with Deployment(binary, 2, nodes_count=1, options=options) as deployment:
        deployment.set_mode("strict")
        deployment.add(deployment.groups[1:])
        deployment.await_no_failed_node(deployment.groups)
        _run_programs("cluster", deployment.nodes[0].port, spread_tags(2))
    return f"{' and '.join(_COMMANDS)}, plain and cluster"


def _run_programs(mode, port, tags):
    packages = install()
    environment = {**os.environ, "PYTHONPATH": str(packages / "python"), "NODE_PATH": str(packages / "node_modules")}
    for library, command in _COMMANDS.items():
        for tag in tags:
            line = [*command, mode, str(port), f"{{{tag}}}{library}:"]
            output = subprocess.check_output(line, env=environment, timeout=WAIT_SECONDS_MAX)
            require_equal(f"the results of {library} ({mode}, {tag})", _EXPECTED, json.loads(output))
