"""What is not compared, or compared less strictly, each with its reason. Callers: `rounds.py`, `compare.py`."""

# Commands of the table that random rounds leave out.
APART = {
    "asking": "cluster mode is off: refused, as by Redis",
    "auth": "changes who the connection is: tests/compat/skipped",
    "bgrewriteaof": "forks in Redis; a snapshot here: tests/snapshots",
    "bgsave": "forks in Redis; a snapshot here: tests/snapshots",
    "acl|load": "needs a file: tests/compat/skipped",
    "acl|save": "needs a file: tests/compat/skipped",
    "config|rewrite": "needs a file: tests/compat/skipped",
    "debug": "a test's tool; its subcommands are each server's own",
    "failover": "changes what the server is: tests/cluster",
    "function|kill": "needs a function that runs: tests/scripts",
    "migrate": "needs another server: tests/compat/skipped",
    "monitor": "its lines hold times and addresses: Tcl suite, unit/introspection",
    "pfselftest": "takes Redis half a second, and always succeeds",
    "psync": "turns the connection into a stream: Tcl suite, integration; tests/compat/skipped",
    "readonly": "cluster mode is off in the peer, and it has a meaning of its own here: tests/cluster",
    "readwrite": "cluster mode is off in the peer, and it has a meaning of its own here: tests/cluster",
    "replconf": "between servers only",
    "replicaof": "changes what the server is",
    "restore-asking": "between nodes of a Redis cluster only",
    "save": "blocks Redis: tests/snapshots",
    "script|debug": "the script debugger is not there",
    "script|kill": "needs a script that runs: tests/scripts",
    "shutdown": "ends the server: tests/compat/skipped",
    "slaveof": "changes what the server is",
    "sync": "turns the connection into a stream: tests/compat/skipped",
}
APART_GROUPS = ("cluster|", "module|")
_ABSENT = (
    *("trimslots", "cluster|syncslots", "bitconvert", "bitrangeintarray", "bitroarop", "config|info"),
    *("acl|delrole", "acl|digest", "acl|getrole", "acl|roles", "acl|setrole"),
)


def is_absent(name):
    """Whether a command of a newer peer is one that docs/commands.md lists as not available."""
    return name.lower().startswith(("ar", "v", "ph", "backup", "himport")) or name in _ABSENT


# Only the type of the reply and its error, if it is one, are compared.
SHAPES = {
    "acl|getuser": "rules on commands are told as they were given, as Redis 7.2 does",
    "acl|list": "rules on commands are told as they were given, as Redis 7.2 does",
    "acl|genpass": "random",
    "acl|log": "times and addresses",
    "client|id": "counts connections",
    "client|info": "times, addresses and buffers",
    "client|list": "times, addresses and buffers",
    "command": "tables.py compares it",
    "command|count": "more commands are there",
    "command|docs": "tables.py compares it",
    "command|info": "tables.py compares it",
    "command|list": "more commands are there",
    "acl|cat": "more commands are there",
    "acl|help": "in each server's own words",
    "function|dump": "a payload of its own version; FUNCTION RESTORE takes either",
    "function|stats": "times",
    "info": "facts of the process",
    "lastsave": "a time",
    "latency|doctor": "times, in each server's own words",
    "latency|graph": "times",
    "latency|histogram": "times",
    "latency|history": "times",
    "latency|latest": "times",
    "latency|reset": "what was slow",
    "lolwut": "art of its own",
    "memory|doctor": "facts of the process, in each server's own words",
    "memory|malloc-stats": "facts of the allocator",
    "memory|stats": "facts of the process",
    "memory|usage": "structures are of its own",
    "object|freq": "random and times",
    "object|idletime": "times",
    "object|refcount": "integers are shared in Redis only",
    "randomkey": "random",
    "role": "offsets",
    "slowlog|get": "times",
    "slowlog|len": "times",
    "time": "a time",
    "wait": "durable writes count: tests/cluster",
    "waitaof": "every write is synced here, and none by the peer: tests/cluster",
}

# Facts of XINFO that are not compared. Redis 7.0 miscounts them after XTRIM or XDEL of unread entries and takes any
# ENTRIESREAD. Holdfast has the values of Redis 8.8, which src/crates/engine/commands/stream/lag_tests.rs checks.
GROUP_PROGRESS = {"entries-read", "lag"}

# Only among members of one score has a range by text a meaning: for others Redis's manual leaves open what it holds.
_BY_TEXT = ("zrangebylex", "zrevrangebylex", "zlexcount", "zremrangebylex")
_BRING_SCORES = ("zincrby", "zunionstore", "zinterstore", "zdiffstore", "zrangestore", "geoadd", "geosearchstore", "georadius", "copy", "rename", "renamenx", "restore")


def is_left_open(words, history):
    """Whether a command asks for a range by text of a key that may have got other scores before."""
    if words[0].lower() not in _BY_TEXT and "BYLEX" not in (word.upper() for word in words):
        return False
    return any(before[0].lower() in _BRING_SCORES and set(words[1:3]) & set(before[1:]) for before in history)
