"""Unmodified cluster clients on one shard of three nodes, in open and in strict mode.

    python3 tests/sharding [--server PATH]

redis-py, ioredis and node-redis each count while the leader is killed. No acknowledged increment may be lost, and
each client must find the next leader by itself. `redis-cli -c` and `redis-cli --cluster check` must work as well.

Exit status: 0 all is well, 1 a check failed, 2 a tool is missing.
"""

import argparse
import contextlib
import os
import pathlib
import shutil
import subprocess
import sys

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[1:1] = [str(TESTS), str(TESTS / "cluster"), str(TESTS / "failover")]

from nodes import Cluster, eventually
from packages import install
from servers import target_directory

PROGRAMS = TESTS / "sharding" / "programs"
CLIENTS = {
    "redis-py-resp2": [sys.executable, PROGRAMS / "count.py", "2"],
    "redis-py-resp3": [sys.executable, PROGRAMS / "count.py", "3"],
    "ioredis": ["node", PROGRAMS / "count.js", "ioredis"],
    "node-redis": ["node", PROGRAMS / "count.js", "node-redis"],
}
WAIT_SECONDS_MAX = 60


def main():
    """Runs all checks in both modes."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    options = parser.parse_args()
    if not all(map(shutil.which, ("node", "npm", "redis-cli"))):
        print("!!! MISSING: node 20, npm or redis-cli (Debian packages: nodejs npm redis-tools)", file=sys.stderr)
        return 2
    packages = install()
    with Cluster(options.server, options=("--cluster-enabled", "yes")) as cluster:
        for mode in ("open", "strict"):
            set_mode(cluster, mode)
            check_redis_cli(cluster, mode)
            count_through_a_kill(cluster, packages, mode)
    return 0


def set_mode(cluster, mode):
    """Returns once every node is in this mode, and knows that the others are up."""
    cluster.all_follow()
    cluster.client(cluster.leader()).execute_command("SHARD", "MODE", mode)

    def is_ready(node):
        return f"shard_mode:{mode}" in cli(cluster, node, "INFO") and "fail" not in cli(cluster, node, "CLUSTER", "NODES")

    eventually(lambda: all(map(is_ready, cluster.ports)), WAIT_SECONDS_MAX)


def cli(cluster, node, *arguments):
    """The output of redis-cli."""
    command = ["redis-cli", "-h", "127.0.0.1", "-p", str(cluster.ports[node]), *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=WAIT_SECONDS_MAX).stdout.strip()


def check_redis_cli(cluster, mode):
    """A follower redirects only in strict mode, and the cluster check passes."""
    follower = cluster.follower()
    assert cli(cluster, follower, "-c", "SET", "a", mode) == "OK"
    moved = f"MOVED 15495 127.0.0.1:{cluster.ports[cluster.leader()]}"
    assert cli(cluster, follower, "GET", "a") == (moved if mode == "strict" else mode)
    report = cli(cluster, follower, "--cluster", "check", f"127.0.0.1:{cluster.ports[follower]}")
    for line in ("All nodes agree about slots configuration", "All 16384 slots covered", "2 additional replica(s)"):
        assert line in report, report
    print(f"{mode}: redis-cli works", flush=True)


def count_through_a_kill(cluster, packages, mode):
    """Every client counts before and after the leader is killed."""
    keys = {name: f"{mode}:{name}" for name in CLIENTS}
    with contextlib.ExitStack() as stack:
        processes = {name: stack.enter_context(started(cluster, packages, name, key)) for name, key in keys.items()}
        await_progress(cluster, processes, keys)
        leader = cluster.leader()
        cluster.kill(leader)
        await_progress(cluster, processes, keys)
        for name, process in processes.items():
            output, _ = process.communicate(timeout=WAIT_SECONDS_MAX)
            assert process.returncode == 0, f"{name} failed"
            acknowledged, failed = map(int, output.split())
            # A library may repeat an increment whose reply was lost.
            assert int(cluster.client(cluster.leader()).get(keys[name])) >= acknowledged, f"{name} lost a write"
            print(f"{mode}: {name} had {acknowledged} increments acknowledged, and {failed} errors", flush=True)
    cluster.start(leader)


@contextlib.contextmanager
def started(cluster, packages, name, key):
    """A program that increments `key` until its input ends, and then prints its numbers of replies and of errors."""
    environment = {**os.environ, "PYTHONPATH": str(packages / "python"), "NODE_PATH": str(packages / "node_modules")}
    command = [*CLIENTS[name], key, *map(str, cluster.ports.values())]
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def await_progress(cluster, processes, keys):
    """Waits until every client has made ten more increments."""
    client = cluster.client(cluster.leader())
    wanted = {name: int(client.get(key) or 0) + 10 for name, key in keys.items()}

    def has_progressed(name):
        assert processes[name].poll() is None, f"{name} has exited"
        return int(client.get(keys[name]) or 0) >= wanted[name]

    eventually(lambda: all(map(has_progressed, keys)), WAIT_SECONDS_MAX)


if __name__ == "__main__":
    sys.exit(main())
