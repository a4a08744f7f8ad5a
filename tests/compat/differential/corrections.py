"""What is compared less strictly with one peer only, each with its reason. Callers: `compare.py`, `specials.py`."""

import math
from typing import Any

import peers

Reply = tuple[str, Any]

_WITH_DOUBLES = ("z", "bz", "geo")
_ADDED_TO_XINFO = {
    *("idmp-duration", "idmp-maxsize", "pids-tracked", "iids-tracked", "iids-added", "iids-duplicates"),
    *("nacked-count", "active-time", "inactive"),
}


def aligned(words: list[str], theirs: Reply, ours: Reply) -> Reply:
    """Holdfast's reply as the peer would give it, where the difference is known."""
    if peers.current is peers.REDIS_8_PEER or not words:
        return ours
    name = words[0].lower()
    if name.startswith(_WITH_DOUBLES):
        # Redis 8.8 prints the shortest text of a double. Redis 7.0 prints 17 digits, and so does Valkey for coordinates.
        return _with_their_digits(theirs, ours)
    if name == "xinfo":
        return _without_added_fields(ours)
    return ours


def _with_their_digits(theirs: Any, ours: Any) -> Any:
    if isinstance(ours, (list, tuple)) and type(theirs) is type(ours) and len(theirs) == len(ours):
        return type(ours)(map(_with_their_digits, theirs, ours))
    try:
        return theirs if math.isclose(float(theirs), float(ours), rel_tol=0, abs_tol=1e-17) else ours
    except (TypeError, ValueError):
        return ours


def _without_added_fields(reply: Reply) -> Reply:
    kind, value = reply
    if kind == "%":
        return kind, [(name, _without_added_fields(fact)) for name, fact in value if name[1] not in _ADDED_TO_XINFO]
    if kind != "*" or not value:
        return reply
    added = {place for place, item in enumerate(value) if item[0] == "$" and item[1] in _ADDED_TO_XINFO}
    return kind, [_without_added_fields(item) for place, item in enumerate(value) if not {place, place - 1} & added]
