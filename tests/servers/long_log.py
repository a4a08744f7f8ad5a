"""A log of many entries: a short one hides how long a new leader takes to find out where its followers are.

Callers: the measured hand-overs of `tests/cluster` and failovers of `tests/faults`.
"""

import contextlib
import re

from .wire import Wire

_ENTRIES_COUNT = 20_000


def lengthen_log(host, port):
    """Writes at the leader until its log holds enough; one write at a time, as those that come together share an entry."""
    with contextlib.closing(Wire(port, host=host)) as wire:
        while (lacking := _ENTRIES_COUNT - _entries_count(wire)) > 0:
            for _ in range(lacking):
                wire.command("INCR", "long-log")


def _entries_count(wire):
    facts = dict(re.findall(r"(\w+):(\S+)", wire.command("INFO", "raft").decode()))
    return int(facts["raft_last_log_index"]) - int(facts["raft_purged_index"])
