"""Elements on both sides of each length at which an encoding changes, from each server to Holdfast and back."""

import pytest
from recovery import doctor
from servers.polling import wait_for

from .peers import PEERS, connect, each_peer, holdfast

# Compression, the 6, 12 and 14 bits of string lengths, list nodes, and back lengths of 1, 2 and 3 bytes.
LENGTHS = [edge + step for edge in (1, 20, 63, 125, 4095, 8184, 16_378, 16_383, 2_097_146) for step in (-1, 0, 1)]
INTEGERS = [sign * 2**bits + step for bits in (7, 12, 15, 23, 31, 63) for sign in (1, -1) for step in (-1, 0)]
ELEMENTS = [b"x" * length for length in LENGTHS] + [b"%d" % number for number in INTEGERS]
# The releases of Redis 8.8 and Valkey 9.1 in these tests crash on such a stream from any other server. Their later
# patch releases read it as Redis 7.0 does.
DISPUTED_STREAMS = [b"stream:%d" % LENGTHS.index(length) for length in (16_378, 2_097_146)]
# Long elements then share their listpacks.
PACKED = ("--hash-max-listpack-value", "3000000", "--zset-max-listpack-value", "3000000", "--list-max-listpack-size", "-5")
READS = {
    "string": ("GET",),
    "list": ("LRANGE", 0, -1),
    "set": ("SORT_RO", "ALPHA"),
    "hash": ("HGETALL",),
    "zset": ("ZREVRANGE", 0, -1),
    "stream": ("XRANGE", "-", "+"),
}


def fill(client):
    for number, element in enumerate(ELEMENTS):
        batch = client.pipeline(transaction=False)
        batch.set(f"string:{number}", element).rpush(f"list:{number}", "a", element, "z").sadd(f"set:{number}", element, 1)
        batch.hset(f"hash:{number}", mapping={"a": element, "z": 1}).zadd(f"zset:{number}", {element: 1, "z": 2})
        batch.xadd(f"stream:{number}", {"f": element}, "1-0").xadd(f"stream:{number}", {"f": "z"}, "2-0").execute()


def contents(client):
    found = {}
    for key in client.keys("*"):
        command, *arguments = READS[key.decode().partition(":")[0]]
        found[key] = client.execute_command(command, key, *arguments)
    return found


def copy(source, target):
    target.flushall()
    for key in source.keys("*"):
        target.restore(key, 0, source.dump(key))


@each_peer
def test_every_boundary_survives_both_directions(server, files, peer):
    sets = () if peer.target == "7.0" else ("--set-max-listpack-value", "3000000")
    with peer.server(*PACKED, *sets) as source:
        theirs, dump = connect(source), source.directory / "dump.rdb"
        fill(theirs)
        if peer.reference:
            theirs.delete(*DISPUTED_STREAMS)
        theirs.save()
        expected = contents(theirs)
        doctor.run("check", dump)
        doctor.run("convert", dump, "--for", peer.name, "--output", files / "data")
        with peer.server(directory=files / "data") as converted:
            assert differing(connect(converted), expected) == []
        options = ("--import", dump, "--holdfast-replica-format", peer.target, *peer.dump_options)
        with holdfast(server, *PACKED, *options) as node:
            exchange(node, theirs, peer, expected)


@pytest.mark.parametrize("peer", PEERS[1:], ids=lambda peer: peer.name)
def test_withdrawn_lengths_are_read_and_passed_on_in_the_usual_form(server, files, peer):
    with peer.server(*PACKED) as source, PEERS[0].server() as old:
        theirs, dump = connect(source), source.directory / "dump.rdb"
        fill(theirs)
        theirs.save()
        expected = contents(theirs)
        with holdfast(server, "--import", dump, "--holdfast-compatibility", 7, "--holdfast-dump-format", "valkey") as node:
            assert differing(connect(node), expected) == []
            copy(theirs, connect(node))
            copy(connect(node), connect(old))
            assert differing(connect(old), expected) == []
        doctor.run("convert", dump, "--for", PEERS[0].name, "--output", files / "data")
    with PEERS[0].server(directory=files / "data") as converted:
        assert differing(connect(converted), expected) == []


def test_the_log_has_the_form_that_earlier_releases_read(server):
    oldest, _, valkey = PEERS
    with valkey.server() as new, oldest.server() as old, holdfast(server) as node:
        connect(new).xadd("s", {"f": "x" * 16_378}, "1-0")
        copy(connect(new), connect(node))
        logged = doctor.history(node.directory, "s", "--full", "--raw")[-1]
        connect(old).restore("s", 0, logged["command"][3].encode("latin-1"))
        assert connect(old).xrange("s") == connect(new).xrange("s")


def exchange(node, theirs, peer, expected):
    ours = connect(node)
    assert differing(ours, expected) == []
    copy(ours, theirs)
    assert differing(theirs, expected) == []
    with peer.server("--replicaof", "127.0.0.1", str(node.port)) as server:
        replica = connect(server)
        wait_for(lambda: replica.info("replication")["master_link_status"] == "up", "the full sync")
        assert differing(replica, expected) == []
        copy(theirs, ours)
        assert differing(ours, expected) == []
        ours.set("string:last", 1)
        wait_for(lambda: replica.exists("string:last"), "the RESTORE commands")
        assert differing(replica, expected) == []


def differing(client, expected):
    found = contents(client)
    return [key for key, value in expected.items() if found.get(key) != value]
