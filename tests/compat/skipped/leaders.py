"""Users and caches when leaderships end, and writes that want replicas. Caller: `__main__.py`."""

import contextlib
import shutil
import subprocess
import time

import redis
from caching import Link
from place import error_of, expect, stat, wait_for

from servers import free_port, temporary_directory

_SECONDS = 30


class _Nodes:
    """Three processes that are one cluster; any of them can be killed and started again."""

    def __init__(self, flavour):
        self.flavour = flavour
        ports = sorted({free_port(7821 + number) for number in range(20)})[:6]
        self.ports = ports[:3]
        listed = zip(range(1, 4), ports[:3], ports[3:])
        self.listed = [f"{number}=127.0.0.1:{port}:{peer}" for number, port, peer in listed]
        self.directories = [temporary_directory("node") for _ in self.ports]
        self.processes = [None] * 3
        for at in range(3):
            self.start(at)

    def start(self, at):
        """Starts one."""
        options = ["--init", "--node-id", str(at + 1), "--cluster-secret", "secret" * 6, "--cluster", *self.listed]
        command = self.flavour.command(self.ports[at], self.directories[at], extra=options)
        quiet = subprocess.DEVNULL
        self.processes[at] = subprocess.Popen(command, stdin=quiet, stdout=quiet, stderr=quiet)

    def kill(self, at):
        """Ends one as a crash would."""
        if self.processes[at].poll() is None:
            self.processes[at].kill()
        self.processes[at].wait()

    def leader(self):
        """The place of the node that leads, and a client of it; the others only pass writes on."""
        end = time.monotonic() + _SECONDS
        while time.monotonic() < end:
            for at, port in enumerate(self.ports):
                link = redis.Redis(port=port, decode_responses=True, socket_timeout=2)
                with contextlib.suppress(redis.RedisError, OSError):
                    if link.execute_command("ROLE")[0] in (b"master", "master"):
                        link.set("probe", 1)
                        return at, link
            time.sleep(0.05)
        raise AssertionError("none of the nodes leads")

    def remove(self):
        """Ends all and deletes what they left."""
        for at in range(3):
            self.kill(at)
            shutil.rmtree(self.directories[at], ignore_errors=True)


def a_leadership_that_ends(place):
    """Who caches is told that all is out of date, and closed; users are the next leader's, too."""
    if place.flavour.name != "holdfast":
        return
    nodes = _Nodes(place.flavour)
    try:
        at, link = nodes.leader()
        link.execute_command("ACL", "SETUSER", "u", "on", ">p", "+@all", "~*")
        users = link.execute_command("ACL", "LIST")
        server = type("Port", (), {"port": nodes.ports[at]})
        readers = [Link(server, "3") for _ in range(2)]
        for reader, mode in zip(readers, (("OPTOUT",), ("BCAST", "PREFIX", "x"))):
            expect(reader.ask("CLIENT", "TRACKING", "ON", *mode), "OK", f"TRACKING {mode}")
            reader.line("GET a")
        others = [other for other in range(3) if other != at]
        for other in others:
            nodes.kill(other)
        for reader in readers:
            reader.socket.settimeout(_SECONDS)
            expect(reader.read(), ("invalidate", None), "what who caches is told")
            expect(reader.socket.recv(1), b"", "the end of its connection, as the next leader will not know it")
        expect(str(Link(server, "3").line("GET a")).startswith("CLUSTERDOWN"), True, "a read without a majority")
        nodes.kill(at)
        for other in others:
            nodes.start(other)
        _, link = nodes.leader()
        expect(link.execute_command("ACL", "LIST"), users, "the users of the next leader")
        expect(link.execute_command("AUTH", "u", "p"), True, "AUTH there")
    finally:
        nodes.remove()


def _refused(link):
    """Whether a write is refused for want of replicas."""
    return error_of(link, "SET", "key", "value").startswith("NOREPLICAS")


def too_few_replicas(place):
    """min-replicas-to-write on a server without any: writes, transactions and scripts that write are refused."""
    with place.server("--min-replicas-to-write", "1") as (server, link):
        expect(error_of(link, "SET", "key", "value"), "NOREPLICAS Not enough good replicas to write.", "SET")
        expect(link.get("key"), None, "GET")
        expect(error_of(link, "EVAL", "return redis.call('set', 'key', 1)", 0)[:10], "NOREPLICAS", "a script")
        expect(link.eval("return redis.call('get', 'key')", 0), None, "a script that reads")
        expect(stat(link, "replication", "min_slaves_good_slaves"), "0", "INFO")
        link.config_set("min-replicas-to-write", 0)
        writer, asker = Link(server), Link(server)
        expect(writer.line("MULTI"), "OK", "MULTI")
        expect(writer.line("SET key value"), "QUEUED", "SET in MULTI")
        expect(asker.line("CONFIG SET min-replicas-to-write 1"), "OK", "CONFIG SET")
        answer = str(writer.line("EXEC"))
        expect(answer.startswith("EXECABORT") and "NOREPLICAS" in answer, True, f"EXEC: {answer}")


def replicas_that_go(place):
    """min-replicas-to-write on three nodes: with all of them writes go on, without one they are refused, reads are not."""
    if place.flavour.name != "holdfast":
        return
    nodes = _Nodes(place.flavour)
    try:
        at, link = nodes.leader()
        link.config_set("min-replicas-max-lag", 1)
        link.config_set("min-replicas-to-write", 2)
        expect(wait_for(lambda: not _refused(link), _SECONDS), True, "writes with two followers")
        away = (at + 1) % 3
        nodes.kill(away)
        expect(wait_for(lambda: _refused(link), _SECONDS), True, "writes refused with one follower")
        expect(link.get("key"), "value", "a read meanwhile")
        nodes.start(away)
        expect(wait_for(lambda: not _refused(link), _SECONDS), True, "writes once it is back")
    finally:
        nodes.remove()


TESTS = [a_leadership_that_ends, too_few_replicas, replicas_that_go]
