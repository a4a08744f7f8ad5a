"""The writes that fill the fixtures, and the commands whose replies describe their contents."""

import hashlib
import re
import shlex
import time
from pathlib import Path

from servers.resp3 import ReplyError
from shipping.upgrade.record_fixture import NEWER_CONTINUATION, NEWER_WRITES, replicated_part
from shipping.upgrade.record_fixture import commands as level_commands

PREFIXES = ("snapshot_", "both_", "log_")
DATABASES = range(16)
ENCODINGS = {"int", "embstr", "raw", "quicklist", "intset", "hashtable", "listpack", "listpackex", "skiplist", "stream"}
# Fields of replies that are computed rather than logged. Later versions may correct or tune them.
DERIVED_FIELDS = {"lag", "seen-time", "radix-tree-keys", "radix-tree-nodes", "memoryUsage", "functions", "oldest-age-ms"}

READS_BY_TYPE = {
    "string": ["GET {}"],
    "list": ["LRANGE {} 0 -1"],
    "set": ["SMEMBERS {}"],
    "zset": ["ZRANGE {} 0 -1 WITHSCORES"],
    "hash": ["HLEN {}", "HGETALL {}"],
    "stream": ["XINFO STREAM {} FULL COUNT 0"],
    "MBbloom--": ["BF.INFO {}", "BF.MEXISTS {} a b {n}*100 more-{n}*120"],
    "TSDB-TYPE": ["TS.INFO {}", "TS.RANGE {} - +"],
    "ReJSON-RL": ["JSON.GET {}"],
}

# Commands that depend on state that no read shows, such as the open bucket of a compaction rule.
CONTINUATION = """
TS.ADD @series 5000 1
TS.RANGE @series-avg - +
BF.MADD @bloom later-{n}*200
BF.INFO @bloom
PFCOUNT @hll-merged
GEOPOS @geo palermo
XADD @stream-empty 50-* f v
XREADGROUP GROUP readers fifth COUNT 2 STREAMS @stream >
"""

# They run with the workload, and again as retries that must change nothing. The records last for 900 years.
ONCE = """
ONCE @once-number 28000000000000 INCRBY @counted 30
ONCE @once-array 28000000000000 EVAL 'return {redis.call("INCR", KEYS[1]), "text"}' 1 @counted
GET @counted
"""
# Each of these values is too large to move to another shard in one piece.
LARGE_VALUES = """
for number = 1, 300 do
    local text = number .. string.rep('x', 2000)
    redis.call('RPUSH', KEYS[1], text)
    redis.call('SADD', KEYS[2], text)
    redis.call('HSET', KEYS[3], number, text)
    redis.call('ZADD', KEYS[4], number % 7, text)
    redis.call('XADD', KEYS[5], number, 'field', text)
end
redis.call('HPEXPIREAT', KEYS[3], '32503680000456', 'FIELDS', 2, 1, 300)
redis.call('XGROUP', 'CREATE', KEYS[5], 'readers', 0)
redis.call('XREADGROUP', 'GROUP', 'readers', 'first', 'COUNT', 3, 'STREAMS', KEYS[5], '>')
"""
LARGE_KEYS = ("huge-list", "huge-set", "huge-hash-ttl", "huge-zset", "huge-stream")
# Commands that show whether a change rule still awaits its group.
AWAITED_GROUPS = """
SELECT 6
XTRIM @flushed-changes MAXLEN 0 ACKED
XGROUP DESTROY @flushed-changes awaited
SELECT 0
"""
SETTINGS_IN_SNAPSHOT = {
    "maxmemory-policy": "volatile-ttl",
    "holdfast-json-depth-max": "64",
    "maxmemory-samples": "9",
    "holdfast-ledger-legs-max": "17",
    "masterauth": "sealed in the snapshot",
    "holdfast-maxmemory-users": "snapshot_-shop 80% log_-shop 2gb",
}
SETTINGS_IN_LOG = {
    "holdfast-compatibility": "8",
    "holdfast-json-depth-max": "99",
    "notify-keyspace-events": "Ea",
    "holdfast-ledger-memo-bytes-max": "500",
    "holdfast-ledger-name-bytes-max": "200",
}


def before_snapshot(client):
    """Keys that only the snapshot holds, and keys that the log changes afterwards."""
    client("SCRIPT", "FLUSH")
    _create(client, "snapshot_")
    _run(client, _text("modify.txt"), "snapshot_")
    _create(client, "both_")


def after_snapshot(client):
    """Changes to keys of the snapshot, and keys that only the log holds."""
    _run(client, _text("modify.txt"), "both_")
    _create(client, "log_")
    _run(client, _text("modify.txt"), "log_")


def set_options(client, settings):
    client("CONFIG", "SET", *(word for pair in settings.items() for word in pair))


def fill_slot(client, tag):
    """Keys of every type, all with one hash tag."""
    keys_of_database_0 = _text("create.txt").partition("SELECT")[0]
    _run(client, keys_of_database_0 + ONCE, tag)
    for command in level_commands(NEWER_WRITES, tag):
        # Several shards cannot have indexes, and a change rule cannot be named with a hash tag.
        if not command[0].startswith(("ACL", "FT.")) and f"{tag}:changes" not in command:
            client(*command)


def add_large_keys(client, tag):
    client("EVAL", LARGE_VALUES, len(LARGE_KEYS), *(tag + name for name in LARGE_KEYS))


def reads(client, databases=DATABASES):
    """Pairs of command and reply that cover every key, user, script, library, index, change rule and replicated setting."""
    commands, encodings = [], set()
    for database in databases:
        client("SELECT", database)
        commands += [["SELECT", str(database)], ["DBSIZE"]]
        for key in sorted(client("KEYS", "*")):
            kind = client("TYPE", key)
            encodings.add(client("OBJECT", "ENCODING", key))
            for line in ["TYPE {}", "PEXPIRETIME {}", *READS_BY_TYPE[kind]]:
                commands.append([key if word == "{}" else word for word in _words(line)])
            if kind == "hash" and "ttl" in key or "copy" in key:
                fields = sorted(client("HKEYS", key))
                commands.append(["HPEXPIRETIME", key, "FIELDS", str(len(fields)), *fields])
    assert encodings >= ENCODINGS, f"no key has the encodings {ENCODINGS - encodings}"
    commands += [["SELECT", "0"], ["DEBUG", "DIGEST"], ["ACL", "LIST"]]
    commands += [["CONFIG", "GET", name] for name in SETTINGS_IN_SNAPSHOT | SETTINGS_IN_LOG]
    for index in sorted(client("FT._LIST")):
        commands.append(["FT.SEARCH", index, "tex* @new:{true}" if index.endswith(":index") else "*", "NOCONTENT"])
    commands.append(["CHANGES", "LIST"])
    for prefix in PREFIXES:
        commands += [["FUNCTION", "LIST", "WITHCODE", "LIBRARYNAME", f"{prefix}*"]]
    return _ask(client, commands)


def continuation(client):
    """Pairs of command and reply that write to the opened data, call its scripts and log in as its users."""
    pairs, commands = continuation_of_keys(client, PREFIXES), []
    for prefix in PREFIXES:
        commands += _commands(AWAITED_GROUPS, prefix)
        commands.append(["FCALL", f"{prefix}function", "0"])
        commands.append(["EVALSHA", hashlib.sha1(f'return "{prefix}script"'.encode()).hexdigest(), "0"])
    for prefix in PREFIXES:
        commands += _commands("AUTH @reader @password\nGET @short", prefix)
    return pairs + _ask(client, commands)


def continuation_of_keys(client, prefixes):
    """The part of `continuation` that needs only keys."""
    commands = []
    for prefix in prefixes:
        commands += _commands(CONTINUATION + ONCE, prefix)
        commands += (level_commands(line, prefix)[0] for line, _ in NEWER_CONTINUATION)
    return _ask(client, commands)


def first_reads_after_recovery(client, stream, group):
    """Pairs of command and reply: a group of a change stream is told of a recovery, and only once."""
    command = ["XREADGROUP", "GROUP", group, "reader", "COUNT", "1", "STREAMS", stream, ">"]
    try:
        client(*command)
    except ReplyError as error:
        text = str(error)
        return [[command, {"error": text[text.index("REWOUND") :]}], *_ask(client, [command])]
    raise AssertionError("the group was not told of the recovery")


def _ask(client, commands):
    return [[command, replicated_part(client(*command), DERIVED_FIELDS)] for command in commands]


def _text(name):
    return Path(__file__).with_name(name).read_text()


def _create(client, prefix):
    _run(client, _text("create.txt") + ONCE, prefix)
    for command in level_commands(NEWER_WRITES, prefix):
        client(*command)


def _run(client, text, prefix):
    for command in _commands(text, prefix):
        client(*command)
    # Lets the key and the field with a TTL of 1 ms expire, so that their removal is logged.
    time.sleep(0.5)


def _commands(text, prefix):
    for line in text.replace("@", prefix).splitlines():
        if line and not line.startswith("#"):
            count, line = re.fullmatch(r"(?:(\d+)x )?(.*)", line).groups()
            for index in range(int(count or 1)):
                yield _words(line.replace("{i}", str(index)))


def _words(line):
    words = []
    for word in shlex.split(line.replace("\\", "\0")):
        word = word.replace("\0", "\\").encode().decode("unicode_escape")
        if "{n}" in word:
            pattern, count = word.split("*")
            words += [part for n in range(int(count)) for part in pattern.replace("{n}", str(n)).split(",")]
        else:
            words.append(word)
    return words
