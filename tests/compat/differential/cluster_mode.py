"""The newer commands that exist only in cluster mode, on one shard that has all slots. Caller: `__main__.py`."""

import contextlib
from collections.abc import Iterator
from contextlib import closing
from random import Random
from typing import Any

import compare
import peers
from link import Link
from servers import Flavour, Server, free_port

Reply = tuple[str, Any]

# The slots of the hash tags a, b and c, and one without keys.
_SLOTS = ("15495", "3300", "7365", "1")
_FILL = [
    [verb, f"{{{tag}}}{verb}{number}", "1"] for tag in "abc" for verb in ("SET", "SADD", "RPUSH") for number in range(9)
]


class _Shard(Server):
    """A server that takes all slots as it starts. Holdfast has them anyway, and refuses the command."""

    def serves(self) -> bool:
        try:
            with closing(Link(self.port)) as link:
                if f"process_id:{self.pid}\r\n" in link.ask(["INFO", "server"])[1]:
                    link.ask(["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])
        except OSError:
            return False
        return super().serves()


def options_of_peer(port: int) -> tuple[str, ...]:
    """What the peer at `port` needs for a cluster bus on loopback. Redis 8.12 would ask for TLS."""
    name = "cluster-bus-port-protected-mode"
    with contextlib.closing(Link(port)) as link:
        return (f"--{name}", "no") if link.ask(["CONFIG", "GET", name])[1] else ()


def differences(
    flavours: list[Flavour], peer_options: tuple[str, ...], ports: range, random: Random
) -> Iterator[tuple[list[str], Reply, Reply]]:
    """Each command whose replies differ. `flavours` are the peer's and Holdfast's."""
    servers: list[Server] = []
    try:
        for flavour in flavours:
            port = free_port(ports.start, len(ports) - 1)
            # The peer's cluster bus would otherwise listen 10,000 ports higher.
            bus = ("--cluster-port", str(port + 1), *peer_options)
            own = peers.current.holdfast_options() if flavour.name == "holdfast" else bus
            servers.append(_Shard(flavour, "volatile", ("--cluster-enabled", "yes", *own), port=port))
            servers[-1].start()
        links = [Link(server.port) for server in servers]
        for words in (_of_valkey if peers.current.only else _of_redis)(random):
            one, two = (_reply(link, words) for link in links)
            if not compare.same(words, one, two):
                yield words, one, two
    finally:
        for server in servers:
            server.kill()
            server.remove()


def _of_redis(random: Random) -> Iterator[list[str]]:
    for slots in (["1", "3300"], ["2", "15495", "7365"], ["2", "1", "1"], ["1", "16384"], ["0"], ["2", "1"]):
        yield ["HOTKEYS", "START", "METRICS", "1", "NET", "SLOTS", *slots]
        yield from (["SET", f"{{{tag}}}", "x" * 1000 * size] for size, tag in enumerate("abc", 1))
        yield from (["HOTKEYS", word] for word in ("STOP", "GET", "RESET"))
    yield from _slot_counts(random)


def _of_valkey(random: Random) -> Iterator[list[str]]:
    options = {"MATCH": ("*1", "{a}*", "{b}S*"), "COUNT": ("1", "1000"), "TYPE": ("set", "list"), "SLOT": _SLOTS}
    wrong = (["COUNT", "0"], ["SLOT", "16384"], ["SLOT", "x"], ["TYPE", "nosuch"], ["NOSUCH", "1"], ["MATCH"])
    for ending in ([], ["SYNC"], ["ASYNC"], ["NOSUCH"]):
        yield from _FILL
        for token, values in options.items():
            others = random.sample([other for other in options if other != token], random.randrange(3))
            more = [word for other in others for word in (other, random.choice(options[other]))]
            yield from (["CLUSTERSCAN", "0", token, value, *more] for value in values)
        yield ["CLUSTER", "FLUSHSLOT", random.choice(_SLOTS[:3]), *ending]
        yield ["CLUSTERSCAN", "0"]
    yield from (["CLUSTERSCAN", "0", *words] for words in wrong)
    yield from (["CLUSTERSCAN", cursor] for cursor in ("1", "abc", "0-{a}", "0-{a}-x"))
    yield from (["CLUSTER", "FLUSHSLOT", slot] for slot in ("1", "16384", "-1", "x"))
    yield from _slot_counts(random)


def _slot_counts(random: Random) -> Iterator[list[str]]:
    """CLUSTER SLOT-STATS, with another number of keys in each slot so that their order is certain."""
    yield ["FLUSHALL"]
    yield from (
        ["SET", f"{{{tag}}}{n}", "1"] for count, tag in enumerate(random.sample("abc", 3), 1) for n in range(count)
    )
    for words in (
        "SLOTSRANGE 3299 3301",
        "SLOTSRANGE 5 1",
        "ORDERBY key-count LIMIT 3",
        "ORDERBY key-count LIMIT 2 ASC",
    ):
        yield ["CLUSTER", "SLOT-STATS", *words.split()]


def _reply(link: Link, words: list[str]) -> Reply:
    """The reply, without what is the server's own. For CLUSTERSCAN it is the set of keys of a whole iteration."""
    reply = link.ask(words)
    if words == ["HOTKEYS", "GET"]:
        return compare.without_numbers(reply)
    if words[0] != "CLUSTERSCAN":
        return reply
    keys = set()
    while reply[0] == "*":
        (_, cursor), (_, found) = reply[1]
        keys |= {key for _, key in found}
        if cursor == "0":
            return "+", sorted(keys)
        reply = link.ask([words[0], cursor, *words[2:]])
    return reply
