"""Whether two replies to the same command are the same to a client. Callers: `rounds.py`, `specials.py`."""

import corrections
import known
import peers

# How to read all of a value.
READS = {
    "string": lambda key: ["GET", key],
    "list": lambda key: ["LRANGE", key, "0", "-1"],
    "set": lambda key: ["SMEMBERS", key],
    "zset": lambda key: ["ZRANGE", key, "0", "-1", "WITHSCORES"],
    "hash": lambda key: ["HGETALL", key],
    "stream": lambda key: ["XINFO", "STREAM", key, "FULL", "COUNT", "0"],
}
# The same by the first letter of the command that chooses at random.
CONTENTS = {"s": READS["set"], "h": READS["hash"], "z": READS["zset"]}

# Their order is nobody's promise.
_UNORDERED = {"smembers", "sinter", "sunion", "sdiff", "keys", "hkeys", "hvals", "srandmember", "spop", "pubsub"}
_UNORDERED_PAIRS = {"hgetall", "hrandfield", "zrandmember", "config"}
_CLOCK = {"ttl", "pttl", "expiretime", "pexpiretime"}
_CLOCK_MS = 3000
# Their replies hold times among other things, and how many nodes a radix tree has.
_WITH_CLOCK = {"xinfo", "xpending"}
_CLOCK_FACTS = {"idle", "inactive", "seen-time", "active-time", "radix-tree-nodes"}


def same(words, one, two, full_name=None):
    """Compares; `one` and `two` are replies as `Link` reads them."""
    if one == two:
        return True
    name = words[0].lower() if words else ""
    two = corrections.aligned(words, one, two)
    if one == two:
        return True
    if full_name in known.SHAPES and one[0] == two[0] != "-":
        return True
    if full_name in known.SHAPES and {one[0], two[0]} <= set("*~%"):
        return True
    if one[0] != two[0]:
        return False
    if len(words) == 2 and words[1].upper() == "HELP" and one[0] == "*":
        # Help is for people, and stands in everybody's own words.
        return True
    if name == "hello" and one[0] in "*%":
        return _without_id(one) == _without_id(two)
    if name in _CLOCK and one[0] == ":":
        slack = _CLOCK_MS if name.startswith("p") else _CLOCK_MS // 1000
        return (int(one[1]) < 0) == (int(two[1]) < 0) and abs(int(one[1]) - int(two[1])) <= slack
    if name[1:] in _CLOCK and one[0] == "*":
        return len(one[1]) == len(two[1]) and all(same([name[1:]], *pair) for pair in zip(one[1], two[1]))
    if name == "xreadgroup" and "CLAIM" in words:
        return _without_idle(one) == _without_idle(two)
    if name in _WITH_CLOCK and one[0] in "*%":
        return _without_clock(one) == _without_clock(two)
    if name in ("zrank", "zrevrank") and len(words) > 3 and "arguments" in str(one[1]):
        return two[0] == "-"  # WITHSCORE of 7.2 is there
    if name.startswith(("z", "bz", "geo")) or (name == "exec" and "'-0'" in repr(one)):
        # Redis keeps the sign of zero in one of two encodings; here no score has one.
        one, two = _unsigned(one), _unsigned(two)
        if one == two:
            return True
    if full_name == "function|list" and one[0] in "*~":
        return sorted(map(repr, one[1])) == sorted(map(repr, two[1]))
    if name in ("sort", "sort_ro") and "\x00" in repr_of(one) + repr_of(two):
        return len(one[1]) == len(two[1])
    if name in _UNORDERED and one[1] is not None and two[1] is not None and one[0] in "*~":
        return sorted(map(repr, one[1])) == sorted(map(repr, two[1]))
    if name in _UNORDERED_PAIRS and isinstance(one[1], list) and isinstance(two[1], list):
        return _pairs(one, words) == _pairs(two, words)
    return False


def repr_of(reply):
    """All texts of a flat reply. Redis sorts by strcoll, for which a text ends at its first NUL."""
    return "".join(str(item[1]) for item in reply[1]) if isinstance(reply[1], list) else ""


def same_exec(words, one, two, queued):
    """Compares EXEC's replies by the commands that were queued."""
    if words[0].upper() != "EXEC" or not isinstance(one[1], list) or not isinstance(two[1], list):
        return False
    if not len(one[1]) == len(two[1]) == len(queued):
        return False
    return all(same(command, a, b) for command, a, b in zip(queued, one[1], two[1]))


def _without_id(reply):
    """HELLO's facts but for the number of the connection."""
    facts = reply[1] if reply[0] == "%" else list(zip(reply[1][::2], reply[1][1::2]))
    return [fact for fact in facts if fact[0][1] != "id"]


def _unsigned(reply):
    if isinstance(reply, tuple):
        return tuple(_unsigned(part) for part in reply)
    if isinstance(reply, list):
        return [_unsigned(part) for part in reply]
    return "0" if reply == "-0" else reply


def _pairs(reply, words):
    kind, items = reply
    flat = kind == "*" and items and items[0][0] not in "*" and (len(words) == 2 or words[0].lower() == "config" or words[-1].upper().startswith("WITH"))
    if flat:
        items = list(zip(items[::2], items[1::2]))
    return sorted(map(repr, items))


def _without_clock(reply):
    """The reply with each time as a mark: a large number, one below some seconds, or one that is named."""
    kind, value = reply
    progress = known.GROUP_PROGRESS if peers.current is peers.REDIS_7_PEER else ()
    if kind == ":" and (abs(int(value)) > 1_000_000_000_000 or 100 <= int(value) <= _CLOCK_MS):
        return kind, "time"
    if kind == "%":
        return kind, [(name, "time" if name[1] in _CLOCK_FACTS else _without_clock(fact)) for name, fact in value if name[1] not in progress]
    if kind == "*" and value:
        pending = len(value) == 4 and [item[0] for item in value] == ["$", "$", ":", ":"]
        items = [_without_clock(item) for item in value]
        for place, name in enumerate(value[:-1]):
            if isinstance(name[1], str) and name[1] in _CLOCK_FACTS and value[place + 1][0] == ":":
                items[place + 1] = "time"
            if isinstance(name[1], str) and name[1] in progress:
                items[place + 1] = "progress"
        if pending:
            items[2] = "time"
        return kind, items
    return reply


def _without_idle(reply):
    """XREADGROUP CLAIM's reply without the idle time, which is the third of an entry's four parts."""
    if isinstance(reply, list) and [part[0] for part in reply] == ["$", "*", ":", ":"]:
        return [reply[0], reply[1], reply[3]]
    return [_without_idle(part) for part in reply] if isinstance(reply, (list, tuple)) else reply


def without_numbers(reply):
    """The reply with each integer as a mark."""
    if isinstance(reply, tuple) and reply[0] == ":":
        return ":", "number"
    return type(reply)(map(without_numbers, reply)) if isinstance(reply, (list, tuple)) else reply


def facts_of(reply):
    """The values of a map by their names, in either protocol."""
    kind, items = reply
    return {name[1]: value for name, value in (items if kind == "%" else zip(items[::2], items[1::2]))}


def show(one, two, letters_max=160):
    """Short forms for the report: around the first place at which they differ, if they are long."""
    texts = [repr(one), repr(two)]
    place = next((at for at, (a, b) in enumerate(zip(*texts)) if a != b), min(map(len, texts)))
    start = max(0, place - letters_max // 2)
    return [("…" if start else "") + text[start : start + letters_max] for text in texts]
