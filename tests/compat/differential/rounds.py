"""A round of random commands on both servers. Caller: `__main__.py`.

`drawn` rounds play what `generator.py` makes of the command table, many at once; `template` rounds play the
odd and broken commands of `grammar.py`. Both end with a comparison of all keys.
"""

import compare
import corrections
import grammar
import known
from generator import Drawn
from specials import SPECIALS, heal
from words import KEYS_PER_KIND, KINDS, LIBRARIES, SCRIPTS, _SETTINGS

_DRAWN_COMMANDS = 1000
_TEMPLATE_COMMANDS = 300
_AT_ONCE = 60
_PAST = 8
# One reply for all keys: a digit each.
_WHICH_EXIST = "local there = '' for _, key in ipairs(KEYS) do there = there .. redis.call('EXISTS', key) end return there"


class Diverged(Exception):
    """The servers differ: what follows in this round would only be an echo."""


class Round:
    """One round on empty servers."""

    def __init__(self, links, differences, coverage, resp):
        self.links, self.differences, self.coverage = links, differences, coverage
        self.history, self.waiting, self.compared = [], [], 0
        self.sorts_sorted_sets = False
        for link in links:
            link.all([["SELECT", "0"], ["FLUSHALL"]])
            if resp == 3:
                link.ask(["HELLO", "3"])

    # Commands of the table ----------------------------------------------------------------------

    def drawn(self, generator, policy):
        """Some 1,000 commands from the table; returns how many were compared."""
        try:
            self._prepare(generator, policy)
            for _ in range(_DRAWN_COMMANDS):
                drawn = generator.command()
                if drawn.name in ("object|freq", "object|idletime") and (drawn.name == "object|freq") != ("lfu" in policy):
                    continue
                special = self._special_for(drawn)
                if special is None:
                    self.waiting += [*(Drawn("", words, []) for words in corrections.preparation(drawn.words)), drawn]
                    if len(self.waiting) >= _AT_ONCE:
                        self._send(generator)
                    continue
                self._send(generator)
                self._special(special, drawn, generator)
            self._send(generator)
            self.states()
        except Diverged:
            pass
        return self.compared

    def close(self):
        """Closes the connections that the round has opened itself."""

    def _special_for(self, drawn):
        return SPECIALS["spop"] if drawn.name == "xadd" and "*" in drawn.words else SPECIALS.get(drawn.name)

    def _settle(self):
        """Compares what the commands since the last call have caused beside their replies."""

    def _prepare(self, generator, policy):
        words = generator.words
        settings = [["CONFIG", "SET", name, str(values[0])] for name, values in _SETTINGS.items()]
        setup = [*settings, ["CONFIG", "SET", "maxmemory-policy", policy], ["ACL", "DELUSER", "ann", "ben", "cleo"], ["FUNCTION", "FLUSH"]]
        setup += [["FUNCTION", "LOAD", text] for text in LIBRARIES]
        for link in self.links:
            link.all(setup)
            words.shas = [reply[1] for reply in link.all([["SCRIPT", "LOAD", text] for text in SCRIPTS])]
        self._fill(generator)
        peer = self.links[0]
        words.libraries_dump = peer.ask(["FUNCTION", "DUMP"])[1]
        words.payloads = [payload for _, payload in peer.all([["DUMP", f"{kind}:1"] for kind in KINDS]) if payload]

    def _fill(self, generator):
        """Makes keys that are missing; one in five stays so."""
        keys = [f"{kind}:{n}" for kind in KINDS for n in range(KEYS_PER_KIND)]
        there = self.links[0].ask(["EVAL", _WHICH_EXIST, str(len(keys)), *keys])[1]
        missing = [key for key, is_there in zip(keys, there) if is_there == "0" and generator.random.random() < 0.8]
        commands = []
        for key in missing:
            kind = key.split(":")[0]
            commands.append(generator.words.elements(kind, key))
            if kind == "stream":
                commands += [generator.words.elements(kind, key) for _ in range(generator.random.choice((3, 10, 120)))]
                commands += [["XGROUP", "CREATE", key, group, "0"] for group in "gh"]
                commands.append(["XREADGROUP", "GROUP", "g", "alice", "COUNT", "5", "STREAMS", key, ">"])
        for start in range(0, len(commands), _AT_ONCE):
            self._compare([Drawn("", words, []) for words in commands[start : start + _AT_ONCE]])

    def _send(self, generator):
        batch, self.waiting = self.waiting, []
        if batch:
            self._compare(batch)
            self._fill(generator)

    def _compare(self, batch):
        """Sends a batch to both; the peer is asked before each command whether its keys exist."""
        peer, ours = self.links
        asked = [words for drawn in batch for words in ([["EXISTS", *drawn.keys]] if drawn.keys else []) + [drawn.words]]
        peer.send(asked)
        ours.send([drawn.words for drawn in batch])
        ones = []
        for drawn in batch:
            exist = peer.reply()[1] != "0" if drawn.keys else None
            ones.append((exist, peer.reply()))
        twos = [ours.reply() for _ in batch]
        for drawn, (exist, one), two in zip(batch, ones, twos):
            self._check(drawn.words, one, two, compare.same(drawn.words, one, two, drawn.name))
            if drawn.name:
                self.coverage.note(drawn, one[0] != "-", exist)
        self._settle()

    def _special(self, special, drawn, generator):
        exist = self.links[0].ask(["EXISTS", *drawn.keys])[1] != "0" if drawn.keys else None
        success = True
        for words, one, two, same in special(self.links, drawn, generator):
            self._check(words, one, two, same)
            if words == drawn.words:
                failed = one[0] == "-" or (one[0] == "*" and one[1] and one[1][0][0] == "-")
                success = success and not failed
        self.coverage.note(drawn, success, exist)
        self._settle()

    def _check(self, words, one, two, same, state=False):
        self.compared += 1
        # With STORE the reply is a number.
        self.sorts_sorted_sets |= words[0] in ("SORT", "SORT_RO") and one[0] in ("*", ":")
        if self.sorts_sorted_sets and (one[1], two[1]) == ("skiplist", "listpack"):
            same = True  # known: SORT converts a sorted set in Redis, for good
        if not state:
            self.history.append(words)
        if not same and (known.is_left_open(words, self.history) or corrections.ends_round(words, one, two)):
            raise Diverged
        if not same:
            keys = {word for word in words[1:] if len(word) > 1}
            past = [before for before in self.history if before is not words and (keys & set(before[1:]) or before[0] == "FLUSHALL" or before[:2] == ["CONFIG", "SET"])][-_PAST:]
            self.differences.add(words, one, two, past)
            if not one[0] == two[0] == "-":
                raise Diverged

    # Templates ----------------------------------------------------------------------------------

    def templates(self, source, resp):
        """Some hundred commands from templates; returns how many were compared."""
        queued = []
        try:
            commands = (source.command() for _ in range(_TEMPLATE_COMMANDS))
            for words in (each for words in commands if words for each in (*corrections.preparation(words), words)):
                if words[0].upper() in ("HELLO", "RESET") and resp == 3:
                    continue
                one, two = (link.ask(words) for link in self.links)
                self.coverage.note(Drawn(words[0].lower(), words, []), one[0] != "-", None)
                same = compare.same(words, one, two) or compare.same_exec(words, one, two, queued)
                if not same and words[0].upper() == "EXEC" and one[0] == two[0] == "*" and one[1] and two[1]:
                    if any(a != b and corrections.ends_round(each, a, b) for each, a, b in zip(queued, one[1], two[1])):
                        raise Diverged
                self._check(words, one, two, same)
                self._settle()
                if one[1] == "QUEUED":
                    queued.append(words)
                elif words[0].upper() in ("EXEC", "MULTI", "DISCARD") and "nested" not in str(one[1]):
                    queued = []
            for link in self.links:
                link.ask(["DISCARD"])
            self.states()
        except Diverged:
            pass
        return self.compared

    # States -------------------------------------------------------------------------------------

    def states(self):
        """Compares all keys of two databases with their types, encodings, contents and deadlines."""
        for database in ("0", "1"):
            found = [link.all([["SELECT", database], ["KEYS", "*"]])[1] for link in self.links]
            self._check(["KEYS", "*"], *found, compare.same(["KEYS", "*"], *found), state=True)
            keys = sorted(item[1] for item in found[0][1])
            kinds = self.links[0].all([["TYPE", key] for key in keys])
            for key, kind in zip(keys, kinds):
                checks = [["TYPE", key], ["OBJECT", "ENCODING", key], ["PTTL", key], compare.READS[kind[1]](key)]
                ones, twos = (link.all(checks) for link in self.links)
                for words, one, two in zip(checks, ones, twos):
                    self._check(words, one, two, compare.same(words, one, two), state=True)
        for link in self.links:
            link.ask(["SELECT", "0"])


def apart(names):
    """The commands of the table that are not drawn."""
    return {name for name in names if name in known.APART or known.is_absent(name) or name.startswith(known.APART_GROUPS) or name.endswith("|help")}


__all__ = ["Round", "apart", "grammar", "heal"]
