"""What is compared less strictly with one peer only, each with its reason. Callers: `compare.py`, `rounds.py`."""

import math
import re
from typing import Any

import peers

Reply = tuple[str, Any]

_WITH_DOUBLES = ("z", "bz", "geo")
_XINFO_OF_REDIS_8 = {
    *("idmp-duration", "idmp-maxsize", "pids-tracked", "iids-tracked", "iids-added", "iids-duplicates"),
    "nacked-count",
}
# The fields of XINFO that a peer lacks.
_ADDED_TO_XINFO = {"valkey-9": _XINFO_OF_REDIS_8, "redis-7": {*_XINFO_OF_REDIS_8, "active-time", "inactive"}}


def aligned(words: list[str], theirs: Reply, ours: Reply) -> Reply:
    """Holdfast's reply as the peer would give it, where the difference is known."""
    name = words[0].lower() if words else ""
    if peers.current is peers.REDIS_8_PEER:
        return _as_redis_8(name, theirs, ours)
    if name.startswith(_WITH_DOUBLES) and ours[0] != "-":
        # Redis 8.8 prints the shortest text of a double. Redis 7.0 prints 17 digits, and so does Valkey for coordinates.
        return _with_their_digits(theirs, ours)
    if name == "xinfo":
        return _without_added_fields(ours)
    if peers.current is peers.VALKEY_9_PEER:
        return _as_valkey(name, theirs, ours)
    if name == "config" and ours[0] == "-":
        # The error lists the eviction policies, and two were added.
        return "-", re.sub(r"\w+-lrm, ", "", ours[1])
    return ours


def _as_redis_8(name: str, theirs: Reply, ours: Reply) -> Reply:
    if (theirs[1], ours[1]) == ("listpackex", "listpack"):
        # Redis converts a hash even for an HEXPIRE that sets no TTL. Holdfast changes nothing that it does not log.
        return theirs
    if name == "object" and (theirs[1], ours[1]) in (("quicklist", "listpack"), ("listpack", "quicklist")):
        # Here the name follows a list's size and the limit. Redis converts on a write, and back only at half the limit.
        return theirs
    if theirs[0] == ours[0] == "-":
        # Redis quotes an argument only up to its first NUL.
        return "-", ours[1].partition("\0")[0]
    if name == "config":
        return _without_classes_beside_all(ours)
    return ours


def _without_classes_beside_all(reply: Any) -> Any:
    """Beside the notification class A, Redis does not show n, o and c, although A does not include them."""
    if isinstance(reply, (list, tuple)):
        return type(reply)(map(_without_classes_beside_all, reply))
    return re.sub("^A[noc]+", "A", reply) if isinstance(reply, str) else reply


def _as_valkey(name: str, theirs: Reply, ours: Reply) -> Reply:
    if theirs[0] == ours[0] == "-":
        # Valkey has reworded many errors, and Holdfast follows Redis. Clients act on the code.
        return theirs if theirs[1].split()[0] == ours[1].split()[0] else ours
    if name in ("copy", "move") and str(ours[1]).startswith("NOPERM"):
        # Valkey checks only the target database. Holdfast also checks the one that is read.
        return theirs
    # Encodings follow Redis.
    return theirs if name == "object" else ours


def preparation(words: list[str]) -> list[list[str]]:
    """Commands that both servers get first. Redis 7.0 creates a consumer only once it has an entry."""
    name = words[0].upper()
    if peers.current is not peers.REDIS_7_PEER or len(words) < 5:
        return []
    if name in ("XCLAIM", "XAUTOCLAIM"):
        return [["XGROUP", "CREATECONSUMER", *words[1:4]]]
    if name == "XREADGROUP" and "STREAMS" in words:
        keys = [word for word in words[words.index("STREAMS") + 1 :] if word[:1].isalpha()]
        return [["XGROUP", "CREATECONSUMER", key, *words[2:4]] for key in keys]
    return []


def ends_round(words: list[str], theirs: Reply, ours: Reply) -> bool:
    """Whether the replies differ for a known reason, after which the servers may hold different data."""
    name = words[0].lower()
    if name == "bitcount" and len(words) == 3:
        # Valkey's form, with a start and no end.
        return peers.current is not peers.VALKEY_9_PEER
    if name == "hsetex" and words[-1] == "NX" and peers.current is peers.REDIS_8_PEER:
        # Valkey's option.
        return True
    if peers.current is peers.REDIS_7_PEER:
        if name in ("bitcount", "bitpos"):
            # Since 7.2 the arguments are checked before the key.
            return ours[0] == "-" and ours[1].startswith("ERR")
        if name == "xsetid":
            # Redis 7.0 lets the last id fall below a deleted one, which can then be used again. Redis 8.8 refuses that.
            return theirs[0] == "+" and "current max_deleted_entry_id" in ours[1]
        # The word too many of a template is a later option, or is queued because the command has one now.
        return theirs[0] == "-" and "wrong number" in theirs[1] and name in ("zrank", "zrevrank")
    return False


def _with_their_digits(theirs: Any, ours: Any) -> Any:
    if isinstance(ours, (list, tuple)) and type(theirs) is type(ours) and len(theirs) == len(ours):
        return type(ours)(map(_with_their_digits, theirs, ours))
    try:
        return theirs if math.isclose(float(theirs), float(ours), rel_tol=0, abs_tol=1e-17) else ours
    except (TypeError, ValueError):
        return ours


def _without_added_fields(reply: Reply) -> Reply:
    kind, value = reply
    names = _ADDED_TO_XINFO[peers.current.name]
    if kind == "%":
        return kind, [(name, _without_added_fields(fact)) for name, fact in value if name[1] not in names]
    if kind != "*" or not value:
        return reply
    added = {place for place, item in enumerate(value) if item[0] == "$" and item[1] in names}
    return kind, [_without_added_fields(item) for place, item in enumerate(value) if not {place, place - 1} & added]
