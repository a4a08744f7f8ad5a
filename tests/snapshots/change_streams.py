"""Change streams in a snapshot that Redis loads, and in the doctor's restores. Caller: `__main__.py`."""

import random

import redis
from checks import client, expect, redis_reads, snapshots, started
from recovery import doctor
from servers import Server
from servers.flavour import Flavour


def restored_change_streams(flavour: Flavour, _dice: random.Random) -> None:
    """Redis keeps the streams, a restored file also the rules, and a restore into the server is captured."""
    with started(flavour) as server:
        link = client(server)
        link.execute_command("CHANGES", "CREATE", "saved", "PREFIX", "a")
        link.xgroup_create("saved", "group", 0)
        link.set("a", 10)
        link.save()
        other = redis_reads(snapshots(server)[-1], server.directory / "redis")
        try:
            expect(client(other).xreadgroup("group", "c", {"saved": ">"}), link.xread({"saved": 0}), "the stream in Redis")
        finally:
            other.kill()
        # More than the doctor's smallest memory limit, so that it spills before it meets the second rule.
        for number in range(24):
            link.setrange(f"filler:{number}", 1 << 20, "x")
        link.execute_command("CHANGES", "CREATE", "logged", "PREFIX", "a")
        link.incr("a")
        link.delete(*link.keys("filler:*"))
        for memory in ("1G", "16M"):
            _restore_to_file(flavour, server, memory)
        _undo_flushes(server)


def _restore_to_file(flavour: Flavour, server: Server, memory: str) -> None:
    path = server.directory / f"restored-{memory}"
    doctor.said("restore", server.directory, "--memory", memory, "--output", str(path))
    with started(flavour, "--import", str(path)) as copy:
        link = client(copy)
        link.incr("a")
        expect(_values(link, "saved"), [b"10", b"11", b"12"], "the rule from the snapshot")
        expect(_values(link, "logged"), [b"11", b"12"], "the rule from the log")


def _undo_flushes(server: Server) -> None:
    link, url = client(server), f"redis://127.0.0.1:{server.port}"
    # The second flush removes only the streams, so the first is the one to undo.
    link.flushall()
    link.flushall()
    report = doctor.said("restore", server.directory, "--before-flush", "--replace", "--into", url, status=1)
    expect("LOST unread or pending changes: group" in report, True, f"the group that had not read its stream: {report}")
    expect(_values(link, "logged"), [b"flush", b"11"], "the entries after --before-flush")
    link.flushall()
    link.incr("a")
    doctor.said("restore", server.directory, "--skip-flush", "--pattern", "*", "--into", url)
    expect(_values(link, "logged"), [b"flush", b"1", b"12"], "the entries after --skip-flush")


def _values(link: redis.Redis, stream: str) -> list[bytes]:
    return [fields.get(b"new", fields[b"op"]) for _, fields in link.xrange(stream)]
