"""Commands whose replies cannot simply be compared: random choices, cursors, whole transactions, and what
changes the connection. Caller: `rounds.py`.

Each function plays one on both servers and yields (words, one, two, same): the replies and whether they agree.
Where a server has chosen at random, both are given the same state again.
"""

import compare
from link import Link

_TOKENS = ("WITHVALUES", "WITHSCORES")


def heal(links, keys):
    """Gives both servers what the first one holds at these keys."""
    for key in keys:
        payload, deadline = links[0].all([["DUMP", key], ["PEXPIRETIME", key]])
        for link in links:
            if payload[1] is None:
                link.ask(["DEL", key])
            else:
                ttl = deadline[1] if int(deadline[1]) > 0 else "0"
                link.ask(["RESTORE", key, ttl, payload[1], "REPLACE", "ABSTTL"])


def takes_at_random(links, drawn, _):
    """SPOP, and XADD with the clock's id: equal in size; then the states are made equal again."""
    one, two = (link.ask(drawn.words) for link in links)
    same = one[0] == two[0] and (one == two if one[0] == "-" else _size(one) == _size(two))
    heal(links, drawn.keys)
    yield drawn.words, one, two, same


def chooses_at_random(links, drawn, _):
    """SRANDMEMBER and its kin: equal in size, and each is an element."""
    one, two = (link.ask(drawn.words) for link in links)
    held = links[1].ask(compare.CONTENTS[drawn.name[0]](drawn.words[1])) if drawn.name[0] in compare.CONTENTS else ("*", [])
    same = one[0] == two[0] and (one == two if one[0] == "-" else _size(one) == _size(two))
    if same and one[0] != "-" and held[0] != "-":
        same = set(_leaves(two)) <= set(_leaves(held))
    yield drawn.words, one, two, same


def _size(reply):
    return len(reply[1]) if isinstance(reply[1], list) else reply[1] is None


def _leaves(reply):
    if isinstance(reply[1], list):
        for item in reply[1]:
            if isinstance(item[0], tuple):
                yield from (leaf for part in item for leaf in _leaves(part))
            else:
                yield from _leaves(item)
    elif reply[1] is not None:
        yield reply[1]


def iterates(links, drawn, _):
    """SCAN and its kin, from the first cursor to the last: the same elements."""
    place = 1 if drawn.name == "scan" else 2
    found = []
    for link in links:
        words, parts = list(drawn.words), []
        for _ in range(10_000):
            reply = link.ask(words)
            if reply[0] != "*":
                parts = reply
                break
            parts += reply[1][1][1]
            words[place] = reply[1][0][1]
            if words[place] == "0":
                break
        found.append(parts)
    if isinstance(found[0], tuple) or isinstance(found[1], tuple):
        yield drawn.words, found[0], found[1], found[0] == found[1]
        return
    both = []
    has_pairs = drawn.name in ("hscan", "zscan") and drawn.words[-1] not in ("NOVALUES", "NOSCORES")
    for parts in found:
        items = list(zip(parts[::2], parts[1::2])) if has_pairs else parts
        if has_pairs and drawn.name == "zscan":
            # The digits depend on the version, and on the encoding, which SORT changes in Redis.
            items = [(member, float(score[1]) + 0) for member, score in items]
        both.append(("*", sorted({repr(item).replace("'-0'", "'0'") for item in items})))
    yield drawn.words, *both, both[0] == both[1]


def dumps(links, drawn, _):
    """DUMP: each server restores what the other one has dumped."""
    payloads = [link.ask(drawn.words) for link in links]
    yield drawn.words, *payloads, payloads[0][0] == payloads[1][0] and (payloads[0][1] is None) == (payloads[1][1] is None)
    if payloads[0][0] == "-" or payloads[0][1] is None:
        return
    kind = links[0].ask(["TYPE", drawn.words[1]])[1]
    for payload in payloads:
        words = ["RESTORE", "restored", "0", payload[1], "REPLACE"]
        for asked in (words, ["OBJECT", "ENCODING", "restored"], compare.READS[kind]("restored"), ["DEL", "restored"]):
            one, two = (link.ask(asked) for link in links)
            yield asked, one, two, compare.same(asked, one, two)


def transaction(links, drawn, generator):
    """MULTI with some commands to EXEC or DISCARD, perhaps with WATCH before it."""
    queued = [_plain(generator) for _ in range(generator.random.randrange(1, 5))]
    end = ["DISCARD"] if drawn.name == "discard" else ["EXEC"]
    before = [drawn.words] if drawn.name == "watch" else [["WATCH", "string:1"]] if drawn.name == "unwatch" else []
    # Unlike Redis, Holdfast fails the EXEC after a refused WATCH.
    if drawn.name == "unwatch" or drawn.name == "watch" and len(drawn.words) == 1:
        before.append(["UNWATCH"])
    commands = [*before, ["MULTI"], *(each.words for each in queued), end]
    ones, twos = (link.all(commands) for link in links)
    inside = [each.words for each, reply in zip(queued, ones[len(before) + 1 :]) if reply[1] == "QUEUED"]
    for words, one, two in zip(commands, ones, twos):
        yield words, one, two, compare.same(words, one, two) or compare.same_exec(words, one, two, inside)


def _plain(generator):
    """A command that answers the same on both servers."""
    while "*" in (drawn := generator.of(generator.random.choice(_QUEUED))).words:
        pass
    return drawn


_QUEUED = ("set", "get", "incr", "append", "rpush", "lpop", "lrange", "sadd", "srem", "sismember", "zadd", "zrange", "zrem", "hset", "hget", "hdel", "xadd", "xrange", "expire", "del", "exists", "type", "setbit", "pfadd", "pfcount", "geoadd", "geopos")


def on_a_side(links, drawn, generator):
    """What belongs to a connection: on one beside, with whatever is pushed to it."""
    sides = [link.beside() for link in links]
    ones, twos = (side.until(_named(drawn.words, side), "mark") for side in sides)
    yield drawn.words, ("*", ones), ("*", twos), _same_lists(drawn, ones, twos)


def while_tracking(links, drawn, _):
    """CLIENT TRACKING and what asks about it: switched on, asked about, and switched off again."""
    mode = {"YES": ["OPTIN"], "NO": ["OPTOUT"]}.get(drawn.words[-1], [])
    on = [] if drawn.name == "client|tracking" else [["CLIENT", "TRACKING", "ON", *mode]]
    fresh = [Link(link.port) for link in links]
    for link in fresh:
        link.name_itself()
        link.ask(["HELLO", "3"])
    for words in (*on, drawn.words, ["CLIENT", "TRACKINGINFO"], ["CLIENT", "GETREDIR"], ["CLIENT", "TRACKING", "OFF"]):
        replies = [_anonymous(link.ask(_named(words, link)), link.id) for link in fresh]
        yield words, *replies, replies[0] == replies[1]
    for link in fresh:
        link.close()


def _anonymous(reply, own):
    """The reply with the connection's id as a mark."""
    if isinstance(reply, tuple):
        return tuple(_anonymous(part, own) for part in reply)
    if isinstance(reply, list):
        return [_anonymous(part, own) for part in reply]
    return "own id" if reply == own else reply


def _same_lists(drawn, ones, twos):
    """Replies, and pushed messages in any order: a message may come before the reply of the PUBLISH that sent it, as
    in Redis 7.0, or after it, as in 7.2; patterns, and UNSUBSCRIBE without names, are told in any order."""
    if len(ones) != len(twos):
        return False
    if "unsubscribe" in drawn.name and len(drawn.words) == 1:
        return sorted(map(repr, _without_counts(ones))) == sorted(map(repr, _without_counts(twos)))
    answers = [[reply for reply in replies if reply[0] != ">"] for replies in (ones, twos)]
    pushed = [sorted(repr(reply) for reply in replies if reply[0] == ">") for replies in (ones, twos)]
    return pushed[0] == pushed[1] and all(compare.same(drawn.words, one, two, drawn.name) for one, two in zip(*answers))


def _without_counts(replies):
    """How many are left depends on the order."""
    return [(kind, value[:2]) for kind, value in replies if value]


def _named(words, side):
    """Puts this server's client id and address where they are meant."""
    return [{"\x01ID": side.id, "\x01ADDR": side.address}.get(word, word) for word in words]


def fresh_connection(links, drawn, _):
    """What ends a connection, or makes it mute: on one of its own, that is asked for a mark afterwards."""
    replies = []
    for link in links:
        fresh = Link(link.port)
        fresh.send([drawn.words, ["PING"], ["CLIENT", "REPLY", "ON"], ["ECHO", "mark"]])
        got = []
        try:
            while (reply := fresh.reply()) != ("$", "mark"):
                got.append((reply[0], None) if reply[0] in "%*" else reply)
        except ConnectionError:
            got.append(("-", "closed"))
        replies.append(("*", got))
        fresh.close()
    yield drawn.words, *replies, replies[0] == replies[1]


def on_a_victim(links, drawn, _):
    """CLIENT KILL and UNBLOCK, of a client that waits for a list."""
    replies = []
    for link in links:
        victim = Link(link.port)
        victim.name_itself()
        victim.send([["BLPOP", "nothing", "0"]])
        while f"id={victim.id} " not in (line := link.ask(["CLIENT", "LIST", "ID", victim.id])[1]) or "cmd=blpop" not in line:
            pass
        words = _named(drawn.words, victim)
        if drawn.name == "client|kill" and len(words) > 3:
            words += ["ID", victim.id]
        one = link.ask(words)
        after = []
        if one != (":", "0") and one[0] != "-":
            try:
                after.append(victim.reply())
            except (ConnectionError, OSError):
                after.append(("-", "closed"))
        victim.close()
        replies.append(("*", [one, *after]))
    yield drawn.words, *replies, replies[0] == replies[1]


def in_another_database(links, drawn, generator):
    """SELECT: one command there, and back."""
    inner = _plain(generator)
    for words in (drawn.words, inner.words, ["SELECT", "0"]):
        one, two = (link.ask(words) for link in links)
        yield words, one, two, compare.same(words, one, two)


def after_something_slow(links, drawn, _):
    """LATENCY GRAPH and HISTORY: there is an event to tell of; only the kind of the reply is compared."""
    for link in links:
        link.all([["CONFIG", "SET", "latency-monitor-threshold", "1"], ["DEBUG", "SLEEP", "0.003"], ["CONFIG", "SET", "latency-monitor-threshold", "0"]])
    one, two = (link.ask(drawn.words) for link in links)
    yield drawn.words, one, two, compare.same(drawn.words, one, two, drawn.name)


def twice(links, drawn, _):
    """SWAPDB, and back."""
    for words in (drawn.words, drawn.words):
        one, two = (link.ask(words) for link in links)
        yield words, one, two, compare.same(words, one, two)


def with_new_libraries(links, drawn, generator):
    """FUNCTION RESTORE onto nothing; FUNCTION FLUSH and DELETE, SCRIPT FLUSH, and everything is there again."""
    from words import LIBRARIES, SCRIPTS

    before = [["FUNCTION", "FLUSH"]] if drawn.name == "function|restore" and drawn.words[-1] not in ("FLUSH", "REPLACE") else []
    after = [["SCRIPT", "LOAD", text] for text in SCRIPTS] if drawn.name == "script|flush" else [["FUNCTION", "LOAD", "REPLACE", text] for text in LIBRARIES]
    for words in (*before, drawn.words, *after):
        one, two = (link.ask(words) for link in links)
        yield words, one, two, compare.same(words, one, two)


SPECIALS = {
    "spop": takes_at_random,
    **{name: chooses_at_random for name in ("srandmember", "hrandfield", "zrandmember")},
    **{name: iterates for name in ("scan", "sscan", "hscan", "zscan")},
    "dump": dumps,
    **{name: transaction for name in ("multi", "exec", "discard", "watch", "unwatch")},
    **{name: on_a_side for name in ("subscribe", "unsubscribe", "psubscribe", "punsubscribe", "ssubscribe", "sunsubscribe", "publish", "spublish")},
    **{name: on_a_side for name in ("pubsub|channels", "pubsub|numpat", "pubsub|numsub", "pubsub|shardchannels", "pubsub|shardnumsub")},
    **{f"client|{name}": on_a_side for name in ("setname", "getname", "no-evict", "id", "info", "list")},
    **{f"client|{name}": while_tracking for name in ("tracking", "trackinginfo", "caching", "getredir")},
    **{name: fresh_connection for name in ("hello", "reset", "quit", "client|reply")},
    **{name: on_a_victim for name in ("client|kill", "client|unblock")},
    "select": in_another_database,
    "swapdb": twice,
    **{name: after_something_slow for name in ("latency|graph", "latency|history")},
    **{name: with_new_libraries for name in ("function|restore", "function|flush", "function|delete", "script|flush")},
}
