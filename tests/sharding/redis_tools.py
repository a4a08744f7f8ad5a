"""redis-cli and redis-benchmark in their cluster modes."""

import contextlib
import re
import subprocess

from servers.children import spawned
from servers.shards import WAIT_SECONDS_MAX, wait_for


def cli(node, *arguments):
    """The output of redis-cli."""
    command = ["redis-cli", "-h", "127.0.0.1", "-p", str(node.port), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=WAIT_SECONDS_MAX)
    return (done.stdout + done.stderr).strip()


def await_cli(node, arguments, *parts):
    """Repeats redis-cli until its output has all these parts, because nodes learn of a change one after another."""

    def check():
        output = cli(node, *arguments)
        assert all(part in output for part in parts), output
        return True

    wait_for(check, f"{parts} from redis-cli {arguments}", tolerated=AssertionError)


def await_cluster_check(node, shards_count):
    """`redis-cli --cluster check` finds these shards, with two replicas each, and nothing wrong."""
    parts = ("All nodes agree about slots configuration", "All 16384 slots covered", "2 additional replica(s)")
    await_cli(node, ("--cluster", "check", node.address), *parts, f"keys in {shards_count} masters")


@contextlib.contextmanager
def benchmark(node, shards_count):
    """Runs `redis-benchmark --cluster`. Yields a function that tells whether it still runs."""
    command = ["redis-benchmark", "--cluster", "-h", "127.0.0.1", "-p", str(node.port), "--csv"]
    command += ["-c", "6", "-n", "3000", "-r", "1000", "-t", "set,get,incr,mset"]
    with spawned(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        yield lambda: process.poll() is None
        output, _ = process.communicate(timeout=WAIT_SECONDS_MAX)
    assert process.returncode == 0, output
    assert f"Cluster has {shards_count} master nodes" in output, output
    assert re.findall(r'^"([A-Z]+)', output, re.MULTILINE) == ["SET", "GET", "INCR", "MSET"], output
