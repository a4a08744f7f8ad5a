"""A server's command table, as COMMAND and COMMAND DOCS tell it, and whether two tables agree.

Callers: `__main__.py`, which compares the tables first, and `generator.py`, which draws commands from
the argument trees of redis-server. Summaries, complexities and histories are sentences: each server
has its own.
"""

import known
import peers

_FACTS = ("arity", "flags", "keys", "categories", "tips", "specifications", "kinds")
_SENTENCES = {"summary", "complexity", "history", "notes"}
# An argument's `since` is part of the history.
_OF_ARGUMENTS = _SENTENCES | {"since"}
_EXTENDED = ("bgsave", "bitcount", "bitop", "geosearch", "geosearchstore", "move", "set", "sismember", "xadd", "xread", "xreadgroup", "xtrim", "zinter", "zinterstore", "zrange", "zrangebylex", "zrangebyscore", "zrevrange", "zrevrangebylex", "zrevrangebyscore", "zscan", "zunion", "zunionstore")
# Where the table of this server says something else on purpose.
KNOWN = {
    ("acl|deluser", "flags"): "waits for the end of loading, as users live in the log",
    ("acl|load", "flags"): "waits for the end of loading, as users live in the log",
    ("acl|save", "flags"): "waits for the end of loading, as users live in the log",
    ("acl|setuser", "flags"): "waits for the end of loading, as users live in the log",
    ("client|kill", "arguments"): "MAXAGE of 7.4 and Valkey's filters are there",
    ("client|list", "arguments"): "NODE is ours, and Valkey's filters are there",
    ("client|no-touch", "present"): "of 7.2",
    ("client|setinfo", "present"): "of 7.2",
    ("cluster|myshardid", "present"): "of 7.2",
    ("hscan", "arguments"): "NOVALUES of 7.4 is there",
    ("readonly", "arguments"): "READONLY LINEARIZABLE is ours",
    ("readonly", "arity"): "READONLY LINEARIZABLE is ours",
    ("replicaof", "arguments"): "CLUSTER is ours",
    ("replicaof", "arity"): "CLUSTER is ours",
    ("waitaof", "present"): "of 7.2",
    **{(name, "arguments"): "options of Redis 8 or Valkey are there, and are compared with those" for name in _EXTENDED},
    ("zrank", "arguments"): "WITHSCORE of 7.2 is there",
    ("zrank", "arity"): "WITHSCORE of 7.2 is there",
    ("zrevrank", "arguments"): "WITHSCORE of 7.2 is there",
    ("zrevrank", "arity"): "WITHSCORE of 7.2 is there",
}
KNOWN_OF_NEWER = {
    ("readonly", "arity"): "READONLY LINEARIZABLE is ours",
    ("replicaof", "arity"): "CLUSTER is ours",
}


class Table:
    """Facts and argument trees by full name (`xgroup|create`)."""

    def __init__(self, link):
        self.facts, self.docs = {}, {}
        for entry in link.ask(["COMMAND"])[1]:
            self._add_facts(entry)
        for name, docs in _pairs(link.ask(["COMMAND", "DOCS"])):
            self._add_docs(name[1], docs)

    def _add_facts(self, entry):
        name, arity, flags, first, last, step, categories, tips, specifications, children = entry[1]
        self.facts[name[1]] = {
            "arity": int(arity[1]),
            "flags": _words(flags),
            "keys": (first[1], last[1], step[1]),
            "categories": _words(categories),
            "tips": _words(tips),
            "specifications": sorted(repr(_plain(one)) for one in specifications[1]),
            "kinds": "".join(part[0] for part in entry[1]),
        }
        for child in children[1]:
            self._add_facts(child)

    def _add_docs(self, name, docs):
        facts = {key[1]: value for key, value in _pairs(docs)}
        for child, value in _pairs(facts.pop("subcommands", ("*", []))):
            self._add_docs(child[1], value)
        self.docs[name] = {key: _plain(value) for key, value in facts.items() if key not in _SENTENCES}


def differences(theirs, ours):
    """What two tables say differently: (name, fact, theirs, ours), known ones left out."""
    if peers.current is not peers.REDIS_7_PEER:
        return _newer_differences(theirs, ours)
    found = []
    for name in sorted(set(theirs.facts) - set(ours.facts)):
        found.append((name, "present", "yes", "no"))
    for name in sorted(set(theirs.facts) & set(ours.facts)):
        one, two = theirs.facts[name], ours.facts[name]
        found += [(name, fact, one[fact], two[fact]) for fact in _FACTS if one[fact] != two[fact]]
    for name in sorted(set(theirs.docs) & set(ours.docs)):
        one, two = theirs.docs[name], ours.docs[name]
        found += [(name, fact, one.get(fact), two.get(fact)) for fact in sorted({*one, *two}) if one.get(fact) != two.get(fact)]
    return [each for each in found if each[:2] not in KNOWN]


def _newer_differences(theirs, ours):
    """The same for a newer peer. Arguments have the names of 7.0 here, and the options of both peers: only tokens count."""
    found = []
    for name in sorted(name for name in theirs.docs if not known.is_absent(name)):
        if name not in ours.docs:
            found.append((name, "present", "yes", "no"))
            continue
        if peers.current.only and name not in peers.current.only:
            continue
        if missing := _tokens(theirs.docs[name]) - _tokens(ours.docs[name]):
            found.append((name, "tokens", sorted(missing), "missing"))
        if not peers.current.only:
            one, two = theirs.facts[name], ours.facts[name]
            found += [(name, fact, one[fact], two[fact]) for fact in _FACTS if one[fact] != two[fact]]
    return [each for each in found if each[:2] not in KNOWN_OF_NEWER]


def _tokens(argument):
    inner = (_tokens(each) for each in argument.get("arguments", []))
    return {argument.get("token", "").upper()}.union(*inner) - {""}


def _pairs(reply):
    """The pairs of a map in either protocol."""
    kind, items = reply
    return items if kind == "%" else list(zip(items[::2], items[1::2]))


def _words(reply):
    return sorted(word[1] for word in reply[1])


def _plain(reply):
    """Plain values; what is unordered is sorted, and sentences are left out."""
    kind, value = reply
    if kind == "%":
        return {key[1]: _plain(item) for key, item in value if key[1] not in _OF_ARGUMENTS}
    if kind == "~":
        return sorted(map(_plain, value), key=repr)
    if kind == "*":
        return [_plain(item) for item in value or []]
    return value
