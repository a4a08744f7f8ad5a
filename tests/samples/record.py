"""Records the small sample files that `cargo test` reads, by running our workload on real servers.

    cd tests && python3 -m samples.record OUTPUT redis-6.2=PATH redis-7.0=PATH redis-8.6=PATH valkey-9.1=PATH

The layout is described in README.md. Every expected value is a server's own answer.
"""

import contextlib
import csv
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from servers import free_port
from servers.polling import wait_for
from servers.resp3 import Client

EXPIRES_AT_MS = 32503680000000
COLUMNS = [
    "file",
    "class",
    "expected_json",
    "base_for_score",
    "aof_keys_server_loads_as_is",
    "aof_keys_equal_dropping_only_damaged_commands",
]
AOF_KINDS = {
    "redis-6.2": "preamble-6.2",
    "redis-7.0": "mp-rdb-7.0",
    "redis-8.6": "mp-rdb-8.6",
    "valkey-9.1": "mp-rdb-vk9.1",
}
# Low limits give the large encodings to small values.
OPTIONS = ["--hash-max-ziplist-entries", "4", "--zset-max-ziplist-entries", "4", "--list-max-ziplist-size", "4"]
LIBRARY = "#!lua name=sample\nredis.register_function('one', function() return 1 end)"


@contextlib.contextmanager
def serve(program, directory, *options):
    """Yields a client, or None if the server refuses its files."""
    port = free_port()
    command = [program, "--bind", "127.0.0.1", "--port", str(port), "--dir", directory, "--save", ""]
    process = subprocess.Popen([*command, *OPTIONS, *options], stdout=subprocess.DEVNULL)
    try:
        wait_for(lambda: process.poll() is not None or Client(port)("DBSIZE") >= 0, "the server")
        yield Client(port) if process.poll() is None else None
    finally:
        process.kill()
        process.wait()


def write_keys(client, prefix):
    """Every type, in its compact and its general encoding."""
    client("MSET", f"{prefix}int", -70000, f"{prefix}binary\xff", "\0\r\n\xfe", f"{prefix}lzf", "ab" * 40)
    client("SET", f"{prefix}ttl", "v", "PXAT", EXPIRES_AT_MS)
    client("RPUSH", f"{prefix}list", "a", "", 1, 300, -5000000000, "b")
    client("SADD", f"{prefix}intset", 1, -2, 70000)
    client("SADD", f"{prefix}set", "a", "b", 1)
    client("SADD", f"{prefix}set-table", "x" * 70, "b")
    client("ZADD", f"{prefix}zset", 1.5, "a", "-inf", "b")
    client("ZADD", f"{prefix}zset-skiplist", *(word for n in range(5) for word in (n / 4, f"m{n}")))
    client("HSET", f"{prefix}hash", "a", 1, "b", "")
    client("HSET", f"{prefix}hash-table", *(word for n in range(5) for word in (f"f{n}", n)))
    for number, field in enumerate("ffgf", 1):
        client("XADD", f"{prefix}stream", f"{number}-1", field, number)
    client("XGROUP", "CREATE", f"{prefix}stream", "group", 0)
    client("XREADGROUP", "GROUP", "group", "reader", "COUNT", 2, "STREAMS", f"{prefix}stream", ">")
    client("XDEL", f"{prefix}stream", "3-1")


def truth(client):
    """The contents of a server, in the form of the truth files."""
    databases = {}
    for database in (1, 0):
        client("SELECT", database)
        databases[str(database)] = {key: describe(client, key) for key in sorted(client("KEYS", "*"))}
    return {"dbs": databases}


def describe(client, key):
    kind = client("TYPE", key)
    entry = {"type": kind}
    if client("PTTL", key) > 0:
        entry["expire_at_ms"] = EXPIRES_AT_MS
    if kind == "stream":
        return entry | describe_stream(client("XINFO", "STREAM", key, "FULL", "COUNT", 0))
    if kind == "zset":
        return entry | {"value": dict(client("ZRANGE", key, 0, -1, "WITHSCORES"))}
    if key.startswith("field-ttl"):
        entry["field_expire_at_ms"] = {"f0": client("HPEXPIRETIME", key, "FIELDS", 1, "f0")[0]}
    read = {"string": ["GET", key], "list": ["LRANGE", key, 0, -1], "set": ["SMEMBERS", key], "hash": ["HGETALL", key]}
    return entry | {"value": client(*read[kind])}


def describe_stream(info):
    groups = [
        {
            "name": group["name"],
            "last_delivered_id": group["last-delivered-id"],
            "entries_read": group.get("entries-read"),
            "consumers": [consumer["name"] for consumer in group["consumers"]],
            "pending": group["pending"],
        }
        for group in info["groups"]
    ]
    names = {
        "entries": "value",
        "length": "length",
        "last-generated-id": "last_id",
        "recorded-first-entry-id": "first_id",
        "max-deleted-entry-id": "max_deleted_id",
        "entries-added": "entries_added",
    }
    return {ours: info[theirs] for theirs, ours in names.items() if theirs in info} | {"groups": groups}


def record_rdb(name, program, output):
    file = f"public/gen/{name}-all.rdb"
    with tempfile.TemporaryDirectory() as directory, serve(program, directory) as client:
        write_keys(client, "")
        if name in ("redis-8.6", "valkey-9.1"):
            for key, count in (("field-ttl", 2), ("field-ttl-table", 5)):
                client("HSET", key, *(word for n in range(count) for word in (f"f{n}", n)))
                client("HPEXPIREAT", key, EXPIRES_AT_MS, "FIELDS", 1, "f0")
        functions = [] if name == "redis-6.2" else [LIBRARY]
        for library in functions:
            client("FUNCTION", "LOAD", library)
        client("SELECT", 1)
        client("SET", "int", "in database 1")
        client("SAVE")
        write(output / file, Path(directory, "dump.rdb").read_bytes())
        expected = file.replace(".rdb", ".truth.json")
        write_json(output / expected, truth(client) | {"functions": functions})
    return [[file, "generated", expected]]


def record_aof(name, program, output):
    base = f"public/aof/{AOF_KINDS[name]}/base"
    (output / base).mkdir(parents=True)
    with serve(program, output / base, "--appendonly", "yes", "--appendfsync", "always") as client:
        write_keys(client, "base:")
        client("BGREWRITEAOF")
        wait_for(lambda: client.info()["aof_last_rewrite_time_sec"] != "-1", "the rewrite")
        write_keys(client, "")
        for command in (["SET", "victim", "v"], ["MULTI"], ["INCR", "one"], ["INCR", "two"], ["EXEC"]):
            client(*command)
        for number in range(36):
            client("INCR", f"n{number % 4}")
        client("SET", "last", "v")
        expected = truth(client)
    write_json(output / f"{base}.truth.json", expected)
    rows = [[base, "aof-base", f"{base}.truth.json"]]
    for fault, (pattern, damage, intact) in faults().items():
        if not any((output / base).rglob(pattern)):
            continue
        folder = f"public/aof/{AOF_KINDS[name]}/{fault}"
        copy_changed(output / base, output / folder, pattern, damage)
        with tempfile.TemporaryDirectory() as scratch:
            copy_changed(output / base, Path(scratch, "intact"), pattern, intact)
            counts = [equal_keys(program, source, expected) for source in (output / folder, Path(scratch, "intact"))]
        rows.append([folder, "corrupt-aof", "", base, *counts])
    return rows


def faults():
    """By name: which file, the damage, and the same file with only the damaged commands removed."""
    victim = b"*3\r\n$3\r\nSET\r\n$6\r\nvictim\r\n$1\r\nv\r\n"

    def before(mark):
        return lambda content: content[: content.rindex(mark)]

    def replacing(text):
        return lambda content: content.replace(victim, text)

    return {
        "trunc-in-command": ("*.aof", lambda content: content[:-4], before(b"*3\r\n")),
        "trunc-in-multi": ("*.aof", before(b"*1\r\n$4\r\nEXEC"), before(b"*1\r\n$5\r\nMULTI")),
        "bad-bulk-length": ("*.aof", replacing(victim.replace(b"$6", b"$9")), replacing(b"")),
        "zero-tail": ("*.aof", lambda content: content + bytes(64), bytes),
        "manifest-cut": ("*.manifest", lambda content: content[:-9], bytes),
    }


def copy_changed(source, target, pattern, change):
    shutil.copytree(source, target)
    [file] = target.rglob(pattern)
    file.write_bytes(change(file.read_bytes()))


def equal_keys(program, source, expected):
    """How many keys have their expected value in a server that starts on a copy of `source`."""
    with tempfile.TemporaryDirectory() as scratch:
        shutil.copytree(source, scratch, dirs_exist_ok=True)
        with serve(program, scratch, "--appendonly", "yes") as client:
            if client is None:
                return "refused"
            found = truth(client)["dbs"]["0"]
    return sum(entry["value"] == expected["dbs"]["0"][key]["value"] for key, entry in found.items())


def record_timestamps(program, output):
    """An append-only file with timestamps that ends in FLUSHALL, and the contents at each second before."""
    base, truths = "public/aof/mp-ts-7.0/base", []
    (output / base).mkdir(parents=True)
    options = ["--appendonly", "yes", "--appendfsync", "always", "--aof-timestamp-enabled", "yes"]
    with serve(program, output / base, *options) as client:
        for number in range(2):
            client("INCR", "counter")
            client("RPUSH", f"list{number}", number)
            truths.append(f"{base}.truth-at-{client('TIME')[0]}.json")
            write_json(output / truths[-1], truth(client))
            time.sleep(2)
        client("FLUSHALL")
    return [[base, "aof-point-in-time", " ".join(truths)]]


def record_checker(checker, output):
    """The offset up to which redis-check-aof accepts each file of commands."""
    lines = []
    for file in sorted(output.rglob("*.incr.aof")):
        report = subprocess.run([checker, file], capture_output=True, check=False).stdout.decode("latin-1")
        lines.append(f"{file.relative_to(output)}\t{re.search('ok_up_to=([0-9]+)', report)[1]}\n")
    write(output / "valid-through.tsv", "".join(lines).encode())


def write_json(path, value):
    write(path, f"{json.dumps(value)}\n".encode())


def write(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def main():
    programs = dict(argument.split("=", 1) for argument in sys.argv[2:] if "=" in argument)
    if programs.keys() != AOF_KINDS.keys():
        sys.exit(__doc__)
    output = Path(sys.argv[1])
    output.mkdir()
    rows = record_timestamps(programs["redis-7.0"], output)
    for name, program in programs.items():
        rows += record_rdb(name, program, output) + record_aof(name, program, output)
    record_checker(Path(programs["redis-7.0"]).with_name("redis-check-aof"), output)
    with (output / "index.tsv").open("w") as index:
        padded = (row + [""] * (len(COLUMNS) - len(row)) for row in rows)
        csv.writer(index, delimiter="\t", lineterminator="\n").writerows([COLUMNS, *padded])


if __name__ == "__main__":
    main()
