"""Newer commands whose replies cannot simply be compared, in the manner of `specials.py`. Caller: `newer_rounds.py`."""

from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random
from typing import Any

import compare
import peers
from generator import Drawn, Generator
from link import Link
from newer_words import DIGEST, FILTERS
from specials import heal, on_a_side

Reply = tuple[str, Any]
Compared = Iterator[tuple[list[str], Reply, Reply, bool]]
Special = Callable[[list[Link], Drawn, Generator], Compared]

_LONG_AGO_MS = 1_700_000_000_000
_IDEMPOTENCE_FACTS = ("length", "pids-tracked", "iids-tracked", "iids-added", "iids-duplicates")


def special_for(drawn: Drawn) -> Special | None:
    """How the command is played, unless `specials.py` decides that."""
    if DIGEST in drawn.words:
        return with_the_digest
    if FILTERS in drawn.words:
        return among_other_clients
    if drawn.name == "xadd" and {"IDMP", "IDMPAUTO"} & set(drawn.words):
        return idempotently
    if drawn.name == "xreadgroup" and "CLAIM" in drawn.words:
        return with_fixed_delivery_times
    if drawn.name == "config|set" and drawn.words[2].startswith("stream-idmp"):
        return for_a_new_stream
    if drawn.name == "config|set" and drawn.words[2].startswith("set-max-listpack"):
        return without_data
    if drawn.name == "acl|setuser" and peers.current.only:
        return as_a_limited_user
    return _SPECIALS.get(drawn.name) or _SPECIALS.get(drawn.name.split("|")[0])


def _on_both(links: list[Link], *commands: list[str]) -> Compared:
    ones, twos = (link.all(commands) for link in links)
    for words, one, two in zip(commands, ones, twos, strict=True):
        yield words, one, two, compare.same(words, one, two)


def _equal(words: list[str], replies: list[Reply]) -> tuple[list[str], Reply, Reply, bool]:
    return words, replies[0], replies[1], replies[0] == replies[1]


def with_the_digest(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """IFDEQ and IFDNE, with the digest that the reference has for the key."""
    kind, digest = links[0].ask(["DIGEST", drawn.words[1]])
    drawn.words[drawn.words.index(DIGEST)] = digest if kind == "$" and digest else "0" * 16
    yield from _on_both(links, drawn.words)


def idempotently(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """XADD with IDMP, twice: the clock's ids differ, but whether the second is a duplicate does not."""
    outcomes = []
    for link in links:
        first, second, facts = link.all([drawn.words, drawn.words, ["XINFO", "STREAM", drawn.words[1]]])
        if first[0] == "-" or first[1] is None:
            outcomes.append(first)
        else:
            named = compare.facts_of(facts)
            outcomes.append(("+", (first[0], first == second, [named.get(name) for name in _IDEMPOTENCE_FACTS])))
    heal(links, drawn.keys)
    yield _equal(drawn.words, outcomes)


def with_fixed_delivery_times(links: list[Link], drawn: Drawn, generator: Generator) -> Compared:
    """XREADGROUP CLAIM takes the longest idle first, so both servers get the same delivery times before it."""
    group = drawn.words[2]
    for key in drawn.keys:
        pending, entries = links[0].all([["XPENDING", key, group, "-", "+", "10000"], ["XRANGE", key, "-", "+"]])
        if pending[0] == "-":
            continue
        existing = {entry[1][0][1] for entry in entries[1]}
        owned = [(entry[1][0][1], entry[1][1][1]) for entry in pending[1] if entry[1][1][1]]
        claims = [
            ["XCLAIM", key, group, owner, "0", id_, "TIME", str(_LONG_AGO_MS + generator.random.randrange(9)), "JUSTID"]
            for id_, owner in owned
            if id_ in existing
        ]
        yield from _on_both(links, *claims)
    yield from _on_both(links, drawn.words)


def with_pending_ids(links: list[Link], drawn: Drawn, generator: Generator) -> Compared:
    """XACKDEL, XDELEX and XNACK: most ids are those of pending entries."""
    kind, pending = links[0].ask(["XPENDING", drawn.words[1], "g", "-", "+", "20"])
    ids = [entry[1][0][1] for entry in pending] if kind == "*" else []
    for place, word in enumerate(drawn.words):
        if ids and word[0].isdigit() and "-" in word and generator.random.random() < 0.7:
            drawn.words[place] = generator.random.choice(ids)
    yield from _on_both(links, drawn.words, ["XINFO", "STREAM", drawn.words[1], "FULL"])


def of_a_future_entry(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """XIDMPRECORD. A record expires by its entry's id, so one with a small id would race with the peer's timer."""
    key, producer, item = drawn.words[1:4]
    drawn.words[4] = "4000000000000-1"
    again = ["XADD", key, "IDMP", producer, item, "*", "f", "v"]
    yield from _on_both(links, ["DEL", key], ["XADD", key, drawn.words[4], "f", "v"], drawn.words, again)
    yield from _on_both(links, ["XINFO", "STREAM", key], ["DEL", key])


def for_a_new_stream(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """The defaults of IDMP, and back. Redis copies them into a new stream; here they hold for all without XCFGSET."""
    yield from _on_both(links, drawn.words, ["XADD", "new", "1", "f", "v"], ["XINFO", "STREAM", "new"], ["DEL", "new"])
    yield from _on_both(links, [*drawn.words[:3], "100"])


def without_data(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """A limit of small sets. In Redis an existing set keeps its encoding until it grows; here the name follows at once."""
    yield from _on_both(links, ["FLUSHALL"], drawn.words)


def during_a_session(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """A whole HOTKEYS session. Times and sizes are each server's own, the fields and the keys are not."""
    start = drawn.words if drawn.name == "hotkeys|start" else ["HOTKEYS", "START", "METRICS", "2", "CPU", "NET"]
    stop, get, reset = (["HOTKEYS", word] for word in ("STOP", "GET", "RESET"))
    traffic = [["SET", "hot", "x" * 5000], ["GET", "hot"], ["DEL", "hot"]]
    yield from _on_both(links, get, start, *traffic, stop)
    yield _equal(get, [compare.without_numbers(link.ask(get)) for link in links])
    yield from _on_both(links, reset)


def with_logged_commands(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """COMMANDLOG, after one large request and one large reply. No command counts as slow."""
    limits = ["commandlog-request-larger-than", "4000", "commandlog-reply-larger-than", "4000"]
    limits += ["commandlog-execution-slower-than", "-1"]
    resets = [["COMMANDLOG", "RESET", log] for log in ("slow", "large-request", "large-reply")]
    traffic = [["SET", "large", "x" * 5000], ["GET", "large"], ["DEL", "large"]]
    yield from _on_both(links, ["CONFIG", "SET", *limits], *resets, *traffic)
    replies = [link.ask(drawn.words) for link in links]
    if drawn.name == "commandlog|get" and replies[0][0] == replies[1][0] == "*":
        # The size, the arguments and the client's name; not the id, the time or the address.
        replies = [("*", [entry[1][2:4] + entry[1][5:] for entry in entries]) for _, entries in replies]
    yield _equal(drawn.words, replies)
    yield from _on_both(links, ["COMMANDLOG", "LEN", drawn.words[-1]])


def during_a_save(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """BGSAVE CANCEL, in a transaction with BGSAVE so that the save cannot have ended, and with nothing to cancel."""
    yield from _on_both(links, ["MULTI"], ["BGSAVE"], drawn.words, ["EXEC"])
    for link in links:
        while "rdb_bgsave_in_progress:1" in link.ask(["INFO", "persistence"])[1]:
            pass
    yield from _on_both(links, ["bgsave", "cancel"])


def on_a_new_connection(links: list[Link], drawn: Drawn, _: Generator) -> Compared:
    """CLIENT CAPA and IMPORT-SOURCE, and what CLIENT INFO shows afterwards."""
    with closing(Link(links[0].port)) as one, closing(Link(links[1].port)) as two:
        yield from _on_both([one, two], drawn.words)
        facts = [dict(it.split("=", 1) for it in link.ask(["CLIENT", "INFO"])[1].split()) for link in (one, two)]
        yield _equal(["CLIENT", "INFO"], [("+", (each.get("flags"), each.get("capa"))) for each in facts])


def as_a_limited_user(links: list[Link], drawn: Drawn, generator: Generator) -> Compared:
    """Database rules: how ACL GETUSER shows them, and what they allow."""
    yield from _on_both(links, drawn.words)
    user = ["ACL", "GETUSER", "limited"]
    yield _equal(user, [("+", compare.facts_of(link.ask(user)).get("databases")) for link in links])
    tries = [["SELECT", "0"], ["SELECT", "1"], ["SELECT", "2"], ["GET", "none"], ["PING"], ["DBSIZE"]]
    tries += [["MOVE", "none", "1"], ["COPY", "none", "other", "DB", "2"], ["SWAPDB", "2", "2"]]
    with closing(Link(links[0].port)) as one, closing(Link(links[1].port)) as two:
        yield from _on_both([one, two], ["AUTH", "limited", "any"], *generator.random.sample(tries, 6))
    yield from _on_both(links, ["ACL", "DRYRUN", "limited", "flushall"])


# What sets the clients apart among which CLIENT LIST and KILL choose.
_CLIENTS = (
    [["CLIENT", "SETNAME", "first"], ["CLIENT", "SETINFO", "LIB-NAME", "lib"], ["CLIENT", "CAPA", "redirect"]],
    [["SELECT", "1"], ["CLIENT", "SETINFO", "LIB-VER", "1.2"], ["MULTI"]],
    [["AUTH", "other", "any"], ["SUBSCRIBE", "channel"]],
    [["CLIENT", "NO-EVICT", "ON"], ["CLIENT", "SETNAME", "last"]],
)
_FILTER_VALUES = {
    "USER": ("default", "other"),
    "NAME": ("first", "last", "nobody"),
    "FLAGS": ("N", "x", "P", "e", "xe"),
    "LIB-NAME": ("lib", "none"),
    "LIB-VER": ("1.2", "9"),
    "DB": ("0", "1", "7"),
    "CAPA": ("r",),
    "IP": ("127.0.0.1", "127.0.0.2"),
    "MAXAGE": ("9999",),
    "IDLE": ("9999",),
    "TYPE": ("normal", "pubsub", "primary"),
    "SKIPME": ("yes", "no"),
}


def among_other_clients(links: list[Link], drawn: Drawn, generator: Generator) -> Compared:
    """CLIENT LIST and KILL: which of four clients the filters choose."""
    seed = generator.random.random()
    outcomes = []
    for link in links:
        link.ask(["ACL", "SETUSER", "other", "on", "nopass", "+@all", "&*"])
        clients = [Link(link.port) for _ in _CLIENTS]
        for client, commands in zip(clients, _CLIENTS, strict=True):
            client.name_itself()
            client.all(commands)
        ids = [client.id for client in clients]
        filters = [word for option in drawn.options for word in _filter(option, clients, Random(f"{seed}{option}"))]
        words = [*drawn.words[:2], *([] if "ID" in filters else ["ID", *ids]), *filters]
        reply = link.ask(words)
        listed = reply if drawn.name == "client|list" else link.ask(["CLIENT", "LIST", "ID", *ids])
        shown = [f"\nid={id_} " in "\n" + listed[1].removeprefix("txt:") for id_ in ids]
        outcomes.append(reply if reply[0] == "-" else ("+", (reply[1] if reply[0] == ":" else reply[0], shown)))
        for client in clients:
            client.close()
    drawn.words[:] = words
    yield _equal(words, outcomes)


def _filter(option: str, clients: list[Link], random: Random) -> list[str]:
    """The words of a filter. Equal seeds choose the same clients on both servers."""
    token, _, value = option.partition(" ")
    name = token.removeprefix("NOT-")
    if value:
        return [token, value]
    if name == "ID":
        return [token, *(client.id for client in random.sample(clients, random.randrange(1, 4)))]
    if name == "ADDR":
        return [token, random.choice(clients).address]
    if name == "LADDR":
        return [token, random.choice((f"127.0.0.1:{clients[0].port}", "127.0.0.1:1"))]
    return [token, random.choice(_FILTER_VALUES[name])]


_SPECIALS: dict[str, Special] = {
    **dict.fromkeys(("xackdel", "xdelex", "xnack"), with_pending_ids),
    "xidmprecord": of_a_future_entry,
    "hotkeys": during_a_session,
    "commandlog": with_logged_commands,
    "bgsave": during_a_save,
    **dict.fromkeys(("client|capa", "client|import-source"), on_a_new_connection),
    **dict.fromkeys(("client|setinfo", "client|no-touch"), on_a_side),
}
