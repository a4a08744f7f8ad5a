"""What `maxmemory` takes, and what not: beside replicas, growing tables and restarts. Caller: `__main__.py`."""

import contextlib
import socket

from place import expect, stat, wait_for


def _used(link):
    memory = link.info("memory")
    return memory["used_memory"] - memory["mem_not_counted_for_evict"]


@contextlib.contextmanager
def _replica(server):
    """Asks as a replica does, and yields the stream behind the snapshot."""
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as link, link.makefile("rb") as stream:
        link.sendall(b"SYNC\r\n")
        while not (head := stream.readline().strip()):
            pass
        stream.read(int(head[1:]))
        yield stream


def _commands(stream, last):
    """Names and first arguments up to this command, without those that change nothing."""
    found = []
    while last not in found:
        count = int(stream.readline()[1:])
        words = [stream.read(int(stream.readline()[1:]) + 2)[:-2].decode() for _ in range(count)]
        if words[0].lower() not in ("ping", "select"):
            found.append(" ".join(words[:2]).lower())
    return found


def evictions_reach_replicas(place):
    """As DELs, which stand behind the transaction that has lowered the limit."""
    with place.server("--maxmemory-policy", "allkeys-lru") as (server, link), _replica(server) as stream:
        link.set("a", 1)
        link.config_set("maxmemory", 1)
        expect(wait_for(lambda: link.dbsize() == 0), True, "whether the key is evicted")
        link.config_set("maxmemory", 0)
        link.pipeline().incr("b").config_set("maxmemory", 1).incr("b").execute()
        expect(wait_for(lambda: link.dbsize() == 0), True, "whether the second is")
        link.config_set("maxmemory", 0)
        link.set("last", 1)
        wanted = ["set a", "del a", "multi", "incrby b", "incrby b", "exec", "del b", "set last"]
        expect(_commands(stream, "set last"), wanted, "the stream")


def a_stalled_replica_costs_no_keys(place):
    """What waits for it is counted apart."""
    with place.server("--maxmemory-policy", "allkeys-random") as (server, link), _replica(server):
        link.mset({f"key:{number}": "x" for number in range(100)})
        link.config_set("maxmemory", _used(link) + 8_000_000)
        for _ in range(600):
            link.set("large", "x" * 50_000)
        expect((link.dbsize(), stat(link, "stats", "evicted_keys")), (101, "0"), "keys, and evicted ones")
        expect(int(stat(link, "memory", "mem_total_replication_buffers")) > 10_000_000, True, "whether much waits")


def a_growing_table_costs_few_keys(place):
    """At the limit a new key costs an old one, also where their number passes a power of two."""
    with place.server("--maxmemory-policy", "allkeys-random") as (_, link):
        for start in range(0, 131_000, 500):
            link.mset({f"key:{number}": "x" for number in range(start, start + 500)})
        link.config_set("maxmemory", _used(link) + 300_000)
        for number in range(200):
            link.set(f"new:{number}", "x")
        expect(link.dbsize() > 130_000, True, f"{link.dbsize()} keys are left")


def uses_outlive_a_restart(place):
    """Keys of a snapshot are as recently, and as often, used as they were."""
    for policy, question, bounds in (("noeviction", "idletime", range(60)), ("allkeys-lfu", "freq", range(90, 120))):
        with place.server("--maxmemory-policy", policy, "--lfu-log-factor", "0", mode="volatile") as (server, link):
            link.set("hot", "x")
            for _ in range(100):
                link.get("hot")
            link.save()
            server.kill()
            found = place.client(server.start()).object(question, "hot")
            expect(found in bounds, True, f"OBJECT {question} is {found}")


TESTS = [evictions_reach_replicas, a_stalled_replica_costs_no_keys, a_growing_table_costs_few_keys, uses_outlive_a_restart]
