"""Reads all keys of a server through ordinary commands, and compares two servers."""

from typing import Any

from servers.resp3 import Client

DATABASES = (0, 3)
# They describe a server's own data structures.
INTERNAL_FIELDS = frozenset({"radix-tree-keys", "radix-tree-nodes"})
# No command carries these, so each server takes them from its own clock when it replays one.
CONSUMER_TIMES = frozenset({"seen-time", "active-time"})

Contents = dict[tuple[int, str], Any]


def read(client: Client) -> Contents:
    """The type, value and expiry time of each key."""
    contents = {}
    for database in DATABASES:
        client("SELECT", database)
        for key in client("KEYS", "*"):
            kind = client("TYPE", key)
            contents[database, key] = {"type": kind, "expires": client("PEXPIRETIME", key), **_value(client, kind, key)}
    client("SELECT", 0)
    return contents


def _value(client: Client, kind: str, key: str) -> dict[str, Any]:
    match kind:
        case "string":
            return {"value": client("GET", key)}
        case "list":
            return {"value": client("LRANGE", key, 0, -1)}
        case "set":
            return {"value": client("SMEMBERS", key)}
        case "zset":
            return {"value": [(member, float(score)) for member, score in client("ZRANGE", key, 0, -1, "WITHSCORES")]}
        case "hash":
            fields = client("HGETALL", key)
            times = client("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
            return {"value": fields, "field expiry": dict(zip(fields, times, strict=True))}
        case "stream":
            return {"info": client("XINFO", "STREAM", key, "FULL", "COUNT", 0)}
    raise AssertionError(f"{key} has the unexpected type {kind}")


def drop_absent_idle_consumers(expected: Contents, found: Contents) -> None:
    """Removes from `expected` the consumers that have never been given an entry, and that `found` lacks."""
    for place in expected.keys() & found.keys():
        groups = (side[place].get("info", {}).get("groups", ()) for side in (expected, found))
        for group, other in zip(*groups, strict=False):
            names = {one["name"] for one in other["consumers"]}
            group["consumers"] = [
                one for one in group["consumers"] if one["name"] in names or one["active-time"] != -1
            ]


def assert_same(expected: Contents, found: Contents, *replayed: str) -> None:
    """Fails with one line for each difference. Keys with a prefix in `replayed` have arrived as commands."""
    lines = [f"{key}: only one server has it" for key in sorted(expected.keys() ^ found.keys())]
    for place in sorted(expected.keys() & found.keys()):
        ignored = INTERNAL_FIELDS | (CONSUMER_TIMES if place[1].startswith(replayed) else frozenset())
        lines += _compare(str(place), expected[place], found[place], ignored, in_info=False)
    assert not lines, "\n".join(lines)


def _compare(path: str, expected: object, found: object, ignored: frozenset[str], *, in_info: bool) -> list[str]:
    # Holdfast's XINFO has the fields of both references.
    if isinstance(expected, dict) and isinstance(found, dict) and (in_info or expected.keys() == found.keys()):
        pairs = [(name, value, found.get(name)) for name, value in expected.items() if name not in ignored]
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        pairs = list(zip(range(len(found)), expected, found, strict=True))
    else:
        return [] if expected == found else [f"{path}: expected {expected!r}, found {found!r}"]
    return [
        line
        for name, one, other in pairs
        for line in _compare(f"{path} {name}", one, other, ignored, in_info=in_info or name == "info")
    ]
