"""Arguments that make sense: drawn by the name that the command table gives an argument.

Caller: `generator.py`. Keys carry their type in their name (`zset:2`), so that most commands meet a value
of the type that they are for. Keys with even numbers hold small integers, those with odd ones words.
"""

KINDS = ("string", "number", "float", "bits", "hll", "list", "set", "zset", "lex", "hash", "geo", "stream")
KEYS_PER_KIND = 4
LATER = 4_000_000_000
SCRIPTS = (
    "return redis.call('TYPE', KEYS[1])",
    "return {KEYS[1], ARGV[1], 7, 'x'}",
    "local kind = redis.call('TYPE', KEYS[1]).ok if kind == 'string' then return redis.call('STRLEN', KEYS[1]) end return kind",
    "return redis.call('EXISTS', unpack(KEYS))",
    "return redis.pcall('GET', KEYS[1])",
    "return {1, 2.9, 'three', {4, {ok = 'five'}}, false, 6}",
    "return redis.sha1hex(ARGV[1] or '') .. tostring(#KEYS) .. tostring(#ARGV)",
    "return cjson.encode({ARGV[1], ARGV[2]})",
)
LIBRARIES = tuple(
    f"#!lua name=lib{n}\nredis.register_function{{function_name='f{n}', callback=function(keys, args) return {{#keys, args[1], {n}}} end, flags={{'no-writes'}}}}" for n in range(4)
)
_WORDS = ("a", "b", "c", "alpha", "beta", "gamma", "delta", "", "x" * 70, "\x00\xff", "long " * 20, *(f"w{n}" for n in range(25)))
_FIELDS = tuple(f"f{n}" for n in range(12))
_SETTINGS = {
    "hash-max-listpack-entries": (128, 512, 8),
    "hash-max-listpack-value": (64, 30),
    "list-max-listpack-size": (-2, 5, 128),
    "list-compress-depth": (0, 1),
    "set-max-intset-entries": (512, 8),
    "zset-max-listpack-entries": (128, 6),
    "zset-max-listpack-value": (64, 20),
    "maxmemory-samples": (5, 9),
    "slowlog-max-len": (128, 3),
    "notify-keyspace-events": ("", "KEA", "Kg"),
    "latency-monitor-threshold": (0, 100),
}
_RULES = ("on", "off", "nopass", "resetpass", ">secret", "~key:*", "%R~one*", "&chan*", "+get", "+@all", "-@all", "-@dangerous", "+config|get", "resetkeys", "allchannels", "reset")
_USERS = ("ann", "ben", "cleo")
_PATTERNS = ("*", "*", "?*", "[a-m]*", "*1*", "w*", "f1*", "zset:*", "\\*", "[^a]*")
_SECTIONS = ("server", "clients", "memory", "persistence", "stats", "replication", "cpu", "keyspace", "everything", "default")
_COMMANDS = ("get", "set", "object|encoding", "zunion", "xadd", "eval", "nosuch")


class Words:
    """Draws arguments of one command after the other; `begin` forgets what the last one had."""

    def __init__(self, random):
        self.random = random
        self.payloads, self.libraries_dump, self.shas = [], "", []
        self.stream_ms = 10
        self.begin("string")

    def begin(self, kind):
        """The next command works on keys of this kind; `any` chooses one."""
        self.kind = self.random.choice(KINDS) if kind == "any" else kind
        self.keys = []

    def key(self, kind=None):
        """A key; now and then one of another type."""
        kind = kind or self.kind
        if self.random.random() < 0.02:
            kind = self.random.choice(KINDS)
        name = f"{kind}:{self.random.randrange(KEYS_PER_KIND)}"
        self.keys.append(name)
        return name

    def element(self):
        """An element or value that suits the last key."""
        if self.random.random() < 0.03:
            return self.random.choice(_WORDS)
        if self.even():
            return str(self.random.choice((self.random.randrange(-20, 30), self.random.randrange(30), self.random.randrange(200_000))))
        return self.random.choice(_WORDS)

    def even(self):
        """Whether the last key holds integers."""
        return not self.keys or self.keys[-1][-1] in "02"

    def value(self):
        """What a string key is set to."""
        if self.kind == "number":
            return str(self.random.randrange(-1000, 1000))
        if self.kind == "float":
            return self.random.choice(("1.5", "-2.25", "0.1", "3.0e3", "17", "0"))
        return self.random.choice((*_WORDS, *map(str, range(-3, 20)), "12345678901", "y" * 45, "z" * 300))

    def next_id(self):
        """A stream id above all that were drawn."""
        self.stream_ms += 1
        return f"{self.stream_ms}-{self.random.randrange(3)}"

    def old_id(self):
        """A stream id that may be there."""
        return f"{max(0, self.stream_ms - self.random.randrange(120))}-{self.random.choice((0, 0, 1, 2))}"

    def score(self):
        """A score: most are whole and small, so that they tie."""
        pick = self.random.choice
        return pick((str(self.random.randrange(12)), str(self.random.randrange(12)), pick(("1.5", "-2.25", "0.1", "1e3", "inf", "-inf", "100000000000", "3.14159"))))

    def bound(self):
        """An end of a range of scores."""
        return self.random.choice(("-inf", "+inf", "0", "(1", "2.5", "(5", "8", "11", "1000", "-3"))

    def lexical(self):
        """An end of a range of members."""
        return self.random.choice(("-", "+", "[a", "(a", "[b", "(c", "[w1", "(w9", "[w", "[1", "(2"))

    def longitude(self):
        """Most points lie near each other."""
        return str(round(self.random.gauss(15, 6), self.random.randrange(8)))

    def latitude(self):
        """As for longitudes."""
        return str(round(self.random.gauss(40, 5), self.random.randrange(8)))

    def draw(self, command, name, kind):
        """The words of the argument `name` of type `kind`."""
        maker = _OF.get((command, name)) or _OF.get(name) or _OF.get(kind) or _text
        drawn = maker(self, self.random)
        return [str(word) for word in drawn] if isinstance(drawn, list) else [str(drawn)]

    def elements(self, kind, key):
        """The command that makes a value of some size for a key that is missing."""
        self.kind, self.keys = kind, [key]
        count = self.random.choice((3, 8, 8, 20, 20, 150))
        if kind in ("string", "number", "float"):
            return ["SET", key, self.value()]
        if kind == "bits":
            return ["SET", key, "".join(chr(self.random.randrange(256)) for _ in range(count))]
        if kind == "stream":
            return ["XADD", key, self.next_id(), "f", self.value()]
        if kind == "geo":
            return ["GEOADD", key, *(word for n in range(count) for word in (self.longitude(), self.latitude(), f"p{n % 60}"))]
        if kind == "hash":
            return ["HSET", key, *(word for n in range(count) for word in (f"f{n}", self.value()))]
        if kind == "zset":
            return ["ZADD", key, *(word for _ in range(count) for word in (self.score(), self.element()))]
        if kind == "lex":
            return ["ZADD", key, *(word for _ in range(count) for word in ("0", self.element()))]
        verb = {"list": "RPUSH", "set": "SADD", "hll": "PFADD"}[kind]
        return [verb, key, *(self.element() for _ in range(count))]


def _text(words, random):
    return random.choice(_WORDS)


def _setting(words, random):
    name = random.choice(list(_SETTINGS))
    return [name, random.choice(_SETTINGS[name])]


def _hash_field(words, random):
    return random.choice(_FIELDS)


def _payload(words, random):
    if words.payloads:
        return random.choice(words.payloads)
    return "\x00\x03abc\x0a\x00"


# By (command, argument), by argument, by type; the first that is there.
_OF = {
    "key": lambda w, r: w.key(),
    **{name: (lambda w, r: w.key()) for name in ("source", "destination", "destkey", "sourcekey", "key1", "key2", "newkey", "dst", "src")},
    ("sort", "destination"): lambda w, r: w.key("list"),
    "integer": lambda w, r: r.choice((0, 1, 2, 3, 5, -1, 100)),
    "double": lambda w, r: r.choice(("0", "1", "1.5", "-2.25", "0.1", "100")),
    "pattern": lambda w, r: r.choice(_PATTERNS),
    "parameter": lambda w, r: r.choice((*_SETTINGS, "hash-max-*list*", "maxmemory*", "timeout", "nosuch")),
    ("config|set", "parameter"): _setting,
    ("config|set", "value"): lambda w, r: [],
    "value": lambda w, r: w.value(),
    ("setbit", "value"): lambda w, r: r.randrange(2),
    ("bitfield", "value"): lambda w, r: r.choice((0, 1, -1, 7, 100, 200, -60, 1 << 31)),
    "element": lambda w, r: w.element(),
    "pivot": lambda w, r: w.element(),
    "member": lambda w, r: w.element() if w.kind != "geo" else f"p{r.randrange(60)}",
    **{(name, "member"): (lambda w, r: f"p{r.randrange(6)}") for name in ("georadiusbymember", "georadiusbymember_ro", "geosearch", "geosearchstore")},
    "member1": lambda w, r: f"p{r.randrange(60)}",
    "member2": lambda w, r: f"p{r.randrange(60)}",
    "field": _hash_field,
    ("hincrby", "field"): lambda w, r: f"n{r.randrange(5)}",
    ("hincrbyfloat", "field"): lambda w, r: f"x{r.randrange(5)}",
    ("hincrby", "increment"): lambda w, r: r.randrange(-50, 50),
    "increment": lambda w, r: r.choice((1, 2, -1, 7, 100, -100)),
    "decrement": lambda w, r: r.choice((1, 2, -1, 7, 100, -100)),
    ("incrbyfloat", "increment"): lambda w, r: r.choice(("0.1", "1.5", "-2.25", "3", "1e2", "-0.3")),
    ("hincrbyfloat", "increment"): lambda w, r: r.choice(("0.1", "1.5", "-2.25", "3", "1e2", "-0.3")),
    ("zincrby", "increment"): lambda w, r: w.score(),
    "index": lambda w, r: r.choice((0, 1, 2, -1, -2, 3)),
    "start": lambda w, r: r.choice((0, 0, 1, 2, 3, 5, -1, -3, -7, 10)),
    "stop": lambda w, r: r.choice((-1, -1, -2, 0, 2, 4, 7, 10, 100, -5)),
    "end": lambda w, r: r.choice((-1, -1, -2, 0, 2, 4, 7, 10, 100, -5)),
    ("ltrim", "start"): lambda w, r: r.choice((0, 0, 0, 1)),
    ("ltrim", "stop"): lambda w, r: r.choice((-1, -2, -2, 5)),
    ("zremrangebyrank", "start"): lambda w, r: r.choice((0, 3, -1, -2)),
    ("zremrangebyrank", "stop"): lambda w, r: r.choice((0, 3, -1, -2)),
    "count": lambda w, r: r.choice((1, 1, 2, 3, 5, 10, 100)),
    ("lrem", "count"): lambda w, r: r.choice((0, 1, 2, -1, -2)),
    ("srandmember", "count"): lambda w, r: r.choice((1, 3, 100, -1, -5, 0)),
    ("hrandfield", "count"): lambda w, r: r.choice((1, 3, 100, -1, -5, 0)),
    ("zrandmember", "count"): lambda w, r: r.choice((1, 3, 100, -1, -5, 0)),
    ("xautoclaim", "count"): lambda w, r: r.choice((1, 2, 10)),
    ("sort", "count"): lambda w, r: r.choice((1, 5, 100, -1)),
    "num-matches": lambda w, r: r.choice((0, 1, 2)),
    "rank": lambda w, r: r.choice((1, 2, -1, -2)),
    ("lpos", "len"): lambda w, r: r.choice((0, 5, 100)),
    "limit": lambda w, r: r.choice((0, 1, 2, 100)),
    "offset": lambda w, r: r.choice((0, 0, 1, 2, 5)),
    **{(name, "offset"): (lambda w, r: r.choice((0, 7, 8, 63, 100, r.randrange(300)))) for name in ("setbit", "getbit")},
    **{(name, "offset"): (lambda w, r: r.choice((0, 7, 8, 63, "#0", "#1", "#3", r.randrange(200)))) for name in ("bitfield", "bitfield_ro")},
    ("setrange", "offset"): lambda w, r: r.choice((0, 1, 5, 40)),
    "bit": lambda w, r: r.randrange(2),
    "operation": lambda w, r: r.choice(("AND", "OR", "XOR", "NOT")),
    "encoding": lambda w, r: r.choice(("u8", "i8", "u1", "u63", "i64", "i5", "u5", "u32", f"i{r.randrange(1, 65)}", f"u{r.randrange(1, 64)}")),
    "min": lambda w, r: w.bound(),
    "max": lambda w, r: w.bound(),
    **{(name, end): (lambda w, r: w.lexical()) for name in ("zlexcount", "zrangebylex", "zrevrangebylex", "zremrangebylex") for end in ("min", "max")},
    ("zrangestore", "min"): lambda w, r: r.choice((0, 1, -5)),
    ("zrangestore", "max"): lambda w, r: r.choice((-1, 5, 100)),
    ("zrange", "start"): lambda w, r: r.choice((0, 1, -5)),
    "score": lambda w, r: w.score(),
    "weight": lambda w, r: r.choice(("1", "2", "-1", "0.5", "0")),
    "timeout": lambda w, r: "0.001",
    ("wait", "timeout"): lambda w, r: 1,
    ("wait", "numreplicas"): lambda w, r: 0,
    ("client|pause", "timeout"): lambda w, r: 0,
    # Seldom twice the same: GT and LT would depend on the millisecond.
    "seconds": lambda w, r: r.randrange(100, 100_000),
    "milliseconds": lambda w, r: r.randrange(100_000, 77_777_777),
    **{(name, "milliseconds"): (lambda w, r: 1) for name in ("xread", "xreadgroup")},
    "unix-time-seconds": lambda w, r: LATER + r.randrange(10),
    "unix-time-milliseconds": lambda w, r: LATER * 1000 + r.randrange(9999),
    ("xclaim", "unix-time-milliseconds"): lambda w, r: 1_700_000_000_000 + r.randrange(10),
    ("xclaim", "ms"): lambda w, r: r.choice((0, 500_000_000_000)),
    ("xclaim", "count"): lambda w, r: r.randrange(5),
    ("restore", "ttl"): lambda w, r: r.choice((0, 10_000_000)),
    "frequency": lambda w, r: r.randrange(256),
    "destination-db": lambda w, r: r.choice((0, 0, 1)),
    "db": lambda w, r: r.choice((1, 1, 0)),
    ("select", "index"): lambda w, r: 1,
    "index1": lambda w, r: 0,
    "index2": lambda w, r: 1,
    "cursor": lambda w, r: 0,
    ("hscan", "count"): lambda w, r: r.choice((1, 5, 10, 1000)),
    "type": lambda w, r: r.choice(("string", "list", "set", "zset", "hash", "stream")),
    "message": _text,
    "channel": lambda w, r: r.choice(("news", "chat", "log")),
    "shardchannel": lambda w, r: r.choice(("news", "chat", "log")),
    "longitude": lambda w, r: w.longitude(),
    "latitude": lambda w, r: w.latitude(),
    **{name: (lambda w, r: round(10 ** r.uniform(0, 3.3), 3)) for name in ("radius", "width", "height")},
    "group": lambda w, r: r.choice(("g", "g", "g", "h")),
    "groupname": lambda w, r: r.choice(("g", "g", "h")),
    ("xgroup|create", "groupname"): lambda w, r: r.choice("ghijklmnop"),
    ("xgroup|destroy", "groupname"): lambda w, r: r.choice("hijklmnop"),
    "consumer": lambda w, r: r.choice(("alice", "bob", "carol")),
    "consumername": lambda w, r: r.choice(("alice", "bob", "carol")),
    "id": lambda w, r: w.old_id(),
    ("xadd", "id"): lambda w, r: w.next_id(),
    "last-id": lambda w, r: w.next_id(),
    "max_deleted_entry_id": lambda w, r: w.old_id(),
    "entries_added": lambda w, r: r.randrange(1000, 1100),
    "entries_read": lambda w, r: r.randrange(0, 50),
    "threshold": lambda w, r: r.choice((3, 10, 30, 100)),
    "min-idle-time": lambda w, r: r.choice((0, 0, 0, 1_000_000_000)),
    **{(name, end): (lambda w, r: r.choice(("-", "+", "0", w.old_id(), "(" + w.old_id()))) for name in ("xrange", "xrevrange") for end in ("start", "end")},
    ("xpending", "start"): lambda w, r: r.choice(("-", "-", w.old_id())),
    ("xpending", "end"): lambda w, r: r.choice(("+", "+", w.old_id())),
    ("xautoclaim", "start"): lambda w, r: r.choice(("0", "0-0", w.old_id())),
    "serialized-value": _payload,
    ("function|restore", "serialized-value"): lambda w, r: w.libraries_dump,
    "script": lambda w, r: r.choice(SCRIPTS),
    "sha1": lambda w, r: r.choice(w.shas) if w.shas else "0" * 40,
    "function": lambda w, r: f"f{r.randrange(4)}",
    "function-code": lambda w, r: r.choice(LIBRARIES),
    "library-name": lambda w, r: f"lib{r.randrange(4)}",
    "library-name-pattern": lambda w, r: r.choice(("lib*", "lib1", "*", "x")),
    "arg": lambda w, r: r.choice(("1", "two", "3.5")),
    ("acl|dryrun", "command"): lambda w, r: ["get", "key:1"],
    ("acl|dryrun", "arg"): lambda w, r: [],
    "username": lambda w, r: r.choice(_USERS),
    **{(name, "username"): (lambda w, r: "default") for name in ("hello", "acl|dryrun", "acl|getuser", "client|kill")},
    ("hello", "password"): lambda w, r: "any",
    "protover": lambda w, r: r.choice((2, 3)),
    "clientname": lambda w, r: r.choice(("me", "worker-1")),
    "rule": lambda w, r: r.choice(_RULES),
    "categoryname": lambda w, r: r.choice(("read", "write", "geo", "hash")),
    "category": lambda w, r: r.choice(("geo", "hash", "hyperloglog")),
    "bits": lambda w, r: r.choice((4, 32, 256)),
    "command-name": lambda w, r: r.choice(_COMMANDS),
    "command": lambda w, r: r.choice(_COMMANDS),
    "section": lambda w, r: r.choice(_SECTIONS),
    "event": lambda w, r: "command",
    "module-name": _text,
    "connection-name": lambda w, r: r.choice(("", "me", "worker-1")),
    "version": lambda w, r: r.choice((5, 6)),
    "prefix": lambda w, r: r.choice(("user:", "item:")),
    "client-id": lambda w, r: "\x01ID",
    "ip:port": lambda w, r: "\x01ADDR",
    "yes/no": lambda w, r: r.choice(("yes", "no")),
    "subcommand": lambda w, r: r.choice(("GETREG", "ENCODING", "TODENSE", "DECODE")),
}
