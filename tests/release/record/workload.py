"""The writes that fill the fixtures, and the commands whose replies describe their contents."""

import hashlib
import re
import shlex
import time
from pathlib import Path

PREFIXES = ("snapshot_", "both_", "log_")
DATABASES = range(16)
ENCODINGS = {"int", "embstr", "raw", "quicklist", "intset", "hashtable", "listpack", "listpackex", "skiplist", "stream"}
# Fields of replies that are computed rather than logged. Later versions may correct or tune them.
DERIVED_FIELDS = {"lag", "seen-time", "radix-tree-keys", "radix-tree-nodes", "memoryUsage", "functions"}

READS_BY_TYPE = {
    "string": ["GET {}"],
    "list": ["LRANGE {} 0 -1"],
    "set": ["SMEMBERS {}"],
    "zset": ["ZRANGE {} 0 -1 WITHSCORES"],
    "hash": ["HLEN {}", "HGETALL {}"],
    "stream": ["XINFO STREAM {} FULL COUNT 0"],
    "MBbloom--": ["BF.INFO {}", "BF.MEXISTS {} a b {n}*100 more-{n}*120"],
    "TSDB-TYPE": ["TS.INFO {}", "TS.RANGE {} - +"],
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
FCALL @function 0
"""


def before_snapshot(client):
    """Keys that only the snapshot holds, and keys that the log changes afterwards."""
    _run(client, "create.txt", "snapshot_")
    _run(client, "modify.txt", "snapshot_")
    _run(client, "create.txt", "both_")


def after_snapshot(client):
    """Changes to keys of the snapshot, and keys that only the log holds."""
    _run(client, "modify.txt", "both_")
    _run(client, "create.txt", "log_")
    _run(client, "modify.txt", "log_")


def reads(client):
    """Pairs of command and reply that cover every key, user, script and function library."""
    commands, encodings = [], set()
    for database in DATABASES:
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
    for prefix in PREFIXES:
        commands += [["FUNCTION", "LIST", "WITHCODE", "LIBRARYNAME", f"{prefix}*"]]
    return _ask(client, commands)


def continuation(client):
    """Pairs of command and reply that write to the opened data, call its scripts and log in as its users."""
    commands = []
    for prefix in PREFIXES:
        commands += _commands(CONTINUATION, prefix)
        commands.append(["EVALSHA", hashlib.sha1(f'return "{prefix}script"'.encode()).hexdigest(), "0"])
    for prefix in PREFIXES:
        commands += _commands("AUTH @reader @password\nGET @short", prefix)
    return _ask(client, commands)


def _ask(client, commands):
    return [[command, _stored(client(*command))] for command in commands]


def _stored(reply):
    if isinstance(reply, dict):
        return {name: _stored(value) for name, value in reply.items() if name not in DERIVED_FIELDS}
    return [_stored(item) for item in reply] if isinstance(reply, list) else reply


def _run(client, name, prefix):
    for command in _commands(Path(__file__).with_name(name).read_text(), prefix):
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
