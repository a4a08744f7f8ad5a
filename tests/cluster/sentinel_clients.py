"""Clients that know Sentinel and nothing of Holdfast find the leader after each failover: redis-py, and ioredis in node."""

import contextlib
import pathlib
import shutil
import statistics
import subprocess
import threading
import time

import redis
from redis.sentinel import Sentinel

from nodes import eventually
from servers import temporary_directory

_PROGRAM = pathlib.Path(__file__).resolve().parent / "ioredis"
_INSTALL_SECONDS_MAX = 300
_FOLLOWS_SECONDS_MAX = 20


def redis_py_follows(cluster, rounds):
    """redis-py's Sentinel, over planned failovers; what it is told of replicas and by messages is right, too."""
    sentinel = Sentinel([("127.0.0.1", port) for port in cluster.ports.values()], socket_timeout=1)
    master = sentinel.master_for("mymaster", socket_timeout=3)
    told = cluster.client(cluster.follower()).pubsub(ignore_subscribe_messages=True)
    told.subscribe("+switch-master")
    told.get_message(timeout=1)
    for number in range(rounds):
        leader = cluster.leader()
        assert sentinel.discover_master("mymaster") == ("127.0.0.1", cluster.ports[leader])
        replicas = {port for _, port in sentinel.discover_slaves("mymaster")}
        assert replicas <= {port for node, port in cluster.ports.items() if node != leader}
        target = next(node for node in cluster.processes if node != leader)
        cluster.client(leader).execute_command("FAILOVER", "TO", "127.0.0.1", cluster.ports[target])
        eventually(lambda: _writes_and_reads(master, number))
    message = None
    while message is None:
        message = told.get_message(timeout=5)
    assert message["data"].split()[0] == "mymaster", message
    with cluster.client(1) as client:
        assert client.execute_command("SENTINEL", "CKQUORUM", "mymaster").startswith("OK 3")
        assert client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "other") is None


def redis_py_follows_kills(cluster, rounds):
    """The same client, and leaders that die."""
    sentinel = Sentinel([("127.0.0.1", port) for port in cluster.ports.values()], socket_timeout=1)
    master = sentinel.master_for("mymaster", socket_timeout=3)

    def follow(word):
        eventually(lambda: _writes_and_reads(master, word), _FOLLOWS_SECONDS_MAX)

    _over_kills(cluster, rounds, follow, "redis-py")


def ioredis_follows_kills(cluster, rounds):
    """ioredis, and leaders that die."""
    assert shutil.which("node") and shutil.which("npm"), "node or npm is missing (install Node.js 26)"
    with _ioredis(cluster) as process:
        lines, here = [], threading.Condition()

        def read():
            for line in process.stdout:
                with here:
                    lines.append(line.strip())
                    here.notify()

        threading.Thread(target=read, daemon=True).start()

        def follow(word):
            process.stdin.write(f"{word}\n")
            process.stdin.flush()
            with here:
                assert here.wait_for(lambda: word in lines, _FOLLOWS_SECONDS_MAX), f"ioredis does not write {word}"

        _over_kills(cluster, rounds, follow, "ioredis")


@contextlib.contextmanager
def _ioredis(cluster):
    """The running program, in a folder with the package as the lock file says."""
    folder = temporary_directory("ioredis")
    process = None
    try:
        for path in _PROGRAM.iterdir():
            if path.is_file():
                shutil.copy(path, folder)
        install = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
        subprocess.run(install, cwd=folder, check=True, timeout=_INSTALL_SECONDS_MAX)
        command = ["node", "follow.js", *map(str, cluster.ports.values())]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = subprocess.Popen(command, cwd=folder, text=True, **pipes)
        yield process
    finally:
        if process is not None:
            process.kill()
            process.wait()
        shutil.rmtree(folder, ignore_errors=True)


def _over_kills(cluster, rounds, follow, who):
    follow("before")
    took = []
    for number in range(rounds):
        leader = cluster.leader()
        cluster.kill(leader)
        began = time.monotonic()
        follow(f"{who}-{number}")
        took.append(time.monotonic() - began)
        cluster.start(leader)
        with cluster.client(cluster.leader()) as client:
            assert client.get("followed") == f"{who}-{number}"
        cluster.all_follow()
    took.sort()
    print(f"  {who} writes again: median {statistics.median(took):.2f} s, worst of {rounds} {took[-1]:.2f} s", flush=True)


def _writes_and_reads(master, word):
    try:
        return master.set("followed", word) and master.get("followed") == str(word).encode()
    except redis.RedisError:
        return False


CHECKS = [redis_py_follows, redis_py_follows_kills, ioredis_follows_kills]
