"""Search indexes in a snapshot that Redis loads, and in the doctor's restores. Caller: `__main__.py`."""

import random

import redis
from checks import client, expect, redis_reads, snapshots, started
from recovery import doctor
from servers.flavour import Flavour


def restored_search_indexes(flavour: Flavour, _dice: random.Random) -> None:
    """Redis loads the keys, a restored file has the indexes, and a restore into the server fills its own."""
    with started(flavour) as server:
        link = client(server)
        _create(link, "saved")
        _create(link, "dropped")
        link.hset("s:1", "user", "ann")
        link.save()
        other = redis_reads(snapshots(server)[-1], server.directory / "redis")
        try:
            expect(client(other).hget("s:1", "user"), b"ann", "the hash in Redis")
        finally:
            other.kill()
        # More than the doctor's smallest memory limit, so that it spills before the indexes change.
        for number in range(24):
            link.setrange(f"filler:{number}", 1 << 20, "x")
        _create(link, "logged")
        link.execute_command("FT.DROPINDEX", "dropped")
        link.delete(*link.keys("filler:*"))
        for memory in ("1G", "16M"):
            path = server.directory / f"restored-{memory}"
            doctor.said("restore", server.directory, "--memory", memory, "--output", str(path))
            with started(flavour, "--import", str(path)) as copy:
                expect(_found(client(copy)), {b"logged": 1, b"saved": 1}, f"the indexes restored with {memory}")
        link.flushall()
        _create(link, "new")
        doctor.said("restore", server.directory, "--skip-flush", "--pattern", "s:*", "--into", f"redis://127.0.0.1:{server.port}")
        expect(_found(link), {b"logged": 1, b"new": 1, b"saved": 1}, "the indexes after --skip-flush")


def _create(link: redis.Redis, name: str) -> None:
    link.execute_command("FT.CREATE", name, "PREFIX", 1, "s:", "SCHEMA", "user", "TAG")


def _found(link: redis.Redis) -> dict[bytes, int]:
    return {name: link.ft(name).search("@user:{ann}").total for name in link.execute_command("FT._LIST")}
