"""Draws the commands and options that came after Redis 7.0. Caller: `__main__.py`.

It adds to `words.py` and `repairs.py` what the tables of Redis 8.8 and Valkey 9.1 need. `UNLISTED` holds what no
argument tree has, so that the coverage check counts that too.
"""

import math
from collections.abc import Callable
from random import Random
from typing import Any

import peers
from coverage import Coverage
from generator import Drawn, Generator
from tables import Table
from words import Words

# Stand-ins for what differs between the servers. `newer_specials.py` fills them in.
DIGEST = "\x01DIGEST"
FILTERS = "\x01FILTERS"

_FIELDS_FIRST = "(FIELDS first)"
_ANY_ORDER = ("hexpire", "hpexpire", "hexpireat", "hpexpireat", "hgetex", "hsetex")
NOTIFY_CLASSES = ("KEA", "KEAn", "KEAoc", "Eo", "Ec", "EAST", "KAIV", "hSTIV", "Kga")
_SETTINGS = {
    "set-max-listpack-entries": ("128", "6"),
    "set-max-listpack-value": ("64", "20"),
    "stream-idmp-duration": ("100", "5000"),
    "stream-idmp-maxsize": ("100", "2"),
    "slowlog-entry-max-argc": ("32", "4"),
    "slowlog-entry-max-string-len": ("128", "8"),
    "notify-keyspace-events": NOTIFY_CLASSES,
}
UNLISTED = {
    "redis-8": {**dict.fromkeys(_ANY_ORDER, (_FIELDS_FIRST,)), "config|set": tuple(_SETTINGS)},
    "valkey-9": {"acl|setuser": ("db=", "alldbs", "resetdbs")},
}
# Options that these rounds cannot make succeed, and why.
_UNREACHED = {
    ("hotkeys|start", "SLOTS"): "needs cluster mode: cluster_mode.py",
    ("client|import-source", "ON"): "Holdfast has no import-mode, without which both refuse it",
    ("bgsave", "SCHEDULE"): "of Redis 7.0: tests/snapshots",
}
_SCRIPTS = (
    "return {redis.pcall('BLPOP', KEYS[1], 0), redis.pcall('BZPOPMIN', KEYS[1], 0)}",
    "return redis.pcall('BLMOVE', KEYS[1], KEYS[1], 'LEFT', 'RIGHT', 0)",
    "return redis.pcall('XREAD', 'COUNT', 1, 'BLOCK', 0, 'STREAMS', KEYS[1], 0)",
    "return {type(os.clock()), redis.call('WAIT', 0, 0)}",
    "local a = redis.call('TIME') for _ = 1, 9999 do end return a[2] == redis.call('TIME')[2]",
    "return {redis.call('ECHO', 0.1), redis.call('ECHO', 1e17), redis.call('ECHO', -2.5e-7)}",
)

Maker = Callable[[Words, Random], Any]


def _one_of(*choices: object) -> Maker:
    return lambda _, random: random.choice(choices)


def _compared(words: Words, random: Random) -> str:
    """A value that the key often has, because conditional writes also store it."""
    return random.choice(("same", "same", "17", words.value()))


def _bound(words: Words, random: Random) -> object:
    return random.choice((0, 10, -10, 500, -500, 2000, -2000))


_OF: dict[Any, Maker] = {
    **dict.fromkeys(("ifeq-value", "ifne-value", "comparison-value"), _compared),
    **{(name, "value"): _compared for name in ("set", "msetex", "delifeq")},
    **dict.fromkeys(("ifdeq-digest", "ifdne-digest"), _one_of(DIGEST, DIGEST, "0123456789abcdef")),
    "lowerbound": _bound,
    "upperbound": _bound,
    "pid": _one_of("p", "q"),
    "iid": _one_of("1", "2", "3", "four"),
    "idmp-duration": _one_of(100, 1000, 86400),
    "idmp-maxsize": _one_of(1, 2, 100),
    **dict.fromkeys(("stream-id", "lastid", "max-deleted-id"), lambda words, _: words.old_id()),
    "entries-added": lambda _, random: random.randrange(1000, 1100),
    "entriesread": lambda _, random: random.randrange(50),
    "entries-read": lambda _, random: random.randrange(50),
    ("xgroup|create", "group"): _one_of(*"ghijklmnop"),
    ("xgroup|destroy", "group"): _one_of(*"hijklmnop"),
    ("xnack", "count"): _one_of(0, 1, 7),
    **dict.fromkeys(("storekey", "storedistkey"), lambda words, _: words.key()),
    **dict.fromkeys(("addr", "laddr", "old-format"), lambda *_: "\x01ADDR"),
    "maxage": _one_of(9999),
    "min-match-len": _one_of(0, 1, 3),
    "attr": _one_of("x"),
    **dict.fromkeys(("libname", "libver"), _one_of("lib", "1.2")),
    "capability": _one_of("redirect", "redirect", "unknown"),
    **{("waitaof", name): _one_of(0) for name in ("numlocal", "numreplicas")},
    ("waitaof", "timeout"): _one_of(1),
    ("hotkeys|start", "k"): _one_of(2, 10, 64),
    ("hotkeys|start", "ratio"): _one_of(1),
    ("commandlog|get", "count"): _one_of(-1, 0, 1, 10),
}


class NewerWords(Words):
    """Also knows the arguments of the newer tables."""

    def draw(self, command: str, name: str, kind: str) -> list[str]:
        if command.startswith("command|getkeys"):
            return []  # `repairs.py` adds a whole command.
        if name == "script" and not command.endswith("_ro") and self.random.random() < 0.5:
            return [self.random.choice(_SCRIPTS)]
        if maker := _OF.get((command, name)) or _OF.get(name):
            return [str(maker(self, self.random))]
        return super().draw(command, name, kind)


class NewerGenerator(Generator):
    """Draws from the table of Redis 8.8 or Valkey 9.1."""

    def __init__(self, table: Table, coverage: Coverage, random: Random, apart: set[str]) -> None:
        if only := peers.current.only:
            apart = set(table.docs) - set(only)
        super().__init__(table, coverage, random, apart)
        self.words = NewerWords(random)
        for name, options in UNLISTED[peers.current.name].items():
            coverage.expect(name, [*coverage.options[name], *options])
        for name, option in _UNREACHED:
            if name in self.names:
                coverage.options[name].remove(option)
                coverage.successes.pop((name, option))

    def of(self, name: str, wanted: str | None = None) -> Drawn:
        if name in ("client|list", "client|kill") and peers.current.only:
            return self._filtered(name, wanted)
        drawn = super().of(name, wanted)
        if mend := _MENDS.get(name):
            mend(drawn, self.words, wanted)
        unlisted = UNLISTED[peers.current.name].get(name, ())
        if _FIELDS_FIRST in unlisted and (wanted == _FIELDS_FIRST or self.random.random() < 0.2):
            _put_fields_first(drawn)
        drawn.keys = [key for key in dict.fromkeys(self.words.keys) if key in drawn.words]
        return drawn

    def _filtered(self, name: str, wanted: str | None) -> Drawn:
        """CLIENT LIST or KILL with one to three filters, whose values `newer_specials.py` chooses."""
        options = self.coverage.options[name]
        chosen = [wanted or self.random.choice(options), *self.random.sample(options, self.random.choice((0, 0, 1, 2)))]
        # Each filter once: of a repeated one Valkey keeps the last, and Holdfast applies both.
        by_token = {option.split()[0]: option for option in reversed(chosen)}
        return Drawn(name, [*name.upper().split("|"), FILTERS], list(by_token.values()))


def _count_after(token: str, width: int = 1) -> Callable[[Drawn, Words, str | None], None]:
    """A mend that sets the number behind `token` to that of the items that follow."""

    def mend(drawn: Drawn, _words: Words, _wanted: str | None) -> None:
        at = drawn.words.index(token) + 1
        ends = [drawn.words.index(word) for word in ("RETRYCOUNT", "FORCE") if word in drawn.words]
        drawn.words[at] = str((min([*ends, len(drawn.words)]) - at - 1) // width)

    return mend


def _put_fields_first(drawn: Drawn) -> None:
    at, start = drawn.words.index("FIELDS"), 2 if drawn.name in ("hgetex", "hsetex") else 3
    if at > start:
        drawn.words[start:] = drawn.words[at:] + drawn.words[start:at]
        drawn.options.append(_FIELDS_FIRST)


def _msetex(drawn: Drawn, words: Words, _: str | None) -> None:
    drawn.words[1] = str(len(words.keys))


def _increx(drawn: Drawn, words: Words, _: str | None) -> None:
    drawn.words[1] = words.key("float" if "BYFLOAT" in drawn.words else "number")
    if {"LBOUND", "UBOUND"} <= set(drawn.words):
        places = [drawn.words.index(token) + 1 for token in ("LBOUND", "UBOUND")]
        for place, bound in zip(places, sorted((drawn.words[place] for place in places), key=int), strict=True):
            drawn.words[place] = bound
    if "ENX" in drawn.words and not {"EX", "PX", "EXAT", "PXAT", "PERSIST"} & set(drawn.words):
        drawn.words += ["EX", "5000"]


def _xadd(drawn: Drawn, words: Words, _: str | None) -> None:
    """An idempotent XADD takes its id from the clock."""
    if {"IDMP", "IDMPAUTO"} & set(drawn.words) and "*" not in drawn.words:
        newest = f"{words.stream_ms}-"
        last = max(place for place, word in enumerate(drawn.words) if word.startswith(newest))
        drawn.words[last] = "*"


def _polygon(drawn: Drawn, words: Words, _: str | None) -> None:
    """A polygon has no centre, and every other shape needs one."""
    start = 2 if drawn.name == "geosearch" else 3
    if "BYPOLYGON" not in drawn.words:
        if not drawn.words[start].startswith("FROM"):
            drawn.words[start:start] = ["FROMLONLAT", words.longitude(), words.latitude()]
        return
    at = drawn.words.index("BYPOLYGON")
    rest = next((place for place in range(at + 1, len(drawn.words)) if drawn.words[place].isalpha()), None)
    count = words.random.randrange(3, 8)
    corners = []
    for angle in sorted(words.random.uniform(0, math.tau) for _ in range(count)):
        radius = words.random.uniform(2, 14)
        corners += [f"{15 + radius * math.cos(angle):.4f}", f"{40 + radius * math.sin(angle):.4f}"]
    drawn.words[start:rest] = ["BYPOLYGON", str(count), *corners]
    drawn.options[:] = [option for option in drawn.options if not option.startswith("FROM")]


def _hotkeys(drawn: Drawn, words: Words, _: str | None) -> None:
    if "SLOTS" in drawn.words:
        del drawn.words[drawn.words.index("SLOTS") :]
    if not {"CPU", "NET"} & set(drawn.words):
        drawn.words.insert(4, "NET")
    drawn.words[3] = str(len({"CPU", "NET"} & set(drawn.words)))


def _setting(drawn: Drawn, words: Words, wanted: str | None) -> None:
    if wanted in _SETTINGS or words.random.random() < 0.3:
        name = wanted if wanted in _SETTINGS else words.random.choice(list(_SETTINGS))
        drawn.words[2:] = [name, words.random.choice(_SETTINGS[name])]
        drawn.options.append(name)


def _database_rules(drawn: Drawn, words: Words, wanted: str | None) -> None:
    if not peers.current.only:
        return
    rules = ("db=0", "db=1", "db=0,1", "db=2,1,2", "alldbs", "resetdbs")
    chosen = words.random.sample(rules, words.random.randrange(1, 3))
    chosen += [rule for rule in rules if wanted and rule.startswith(wanted)][:1]
    drawn.words[2:] = ["limited", "reset", "on", "nopass", "+@all", "~*", *chosen]
    drawn.options += [rule[:3] if "=" in rule else rule for rule in chosen]


def _cancel(drawn: Drawn, *_: object) -> None:
    drawn.words[1:], drawn.options[:] = ["CANCEL"], ["CANCEL"]


_OF_FIELDS = ("hexpire", "hpexpire", "hexpireat", "hpexpireat", "hpersist", "hgetex", "hgetdel")
_OF_MEMBERS = (
    *("saddex", "sexpire", "spexpire", "sexpireat", "spexpireat", "spersist"),
    *("sttl", "spttl", "sexpiretime", "spexpiretime", "zmovemember"),
)
_MENDS: dict[str, Callable[[Drawn, Words, str | None], None]] = {
    **dict.fromkeys((*_OF_FIELDS, "httl", "hpttl", "hexpiretime", "hpexpiretime"), _count_after("FIELDS")),
    **dict.fromkeys(_OF_MEMBERS, _count_after("MEMBERS")),
    "hsetex": _count_after("FIELDS", 2),
    **dict.fromkeys(("xackdel", "xdelex", "xnack"), _count_after("IDS")),
    "msetex": _msetex,
    "increx": _increx,
    "xadd": _xadd,
    "geosearch": _polygon,
    "geosearchstore": _polygon,
    "hotkeys|start": _hotkeys,
    "config|set": _setting,
    "acl|setuser": _database_rules,
    "bgsave": _cancel,
}
