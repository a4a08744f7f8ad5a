"""The table. Each file has a function `sections`, which takes the scale."""

import dataclasses
import re

from ..table import Scale, Sections
from . import (
    backups,
    clients,
    collections,
    connections,
    everyday,
    files,
    keyspace,
    ledger,
    modules,
    newer,
    replication,
    scripts,
    shards,
    streams,
    strings,
    transactions,
)

_SUBJECTS = (
    *(everyday, strings, collections, streams, keyspace, transactions, scripts, clients, connections),
    *(files, replication, shards, modules, newer, ledger, backups),
)


def matching(pattern: re.Pattern[str], scale: Scale) -> Sections:
    """The sections that have matching rows, with only those."""
    for subject in _SUBJECTS:
        for section in subject.sections(scale):
            if rows := [row for row in section.rows if pattern.search(section.name_of(row))]:
                yield dataclasses.replace(section, rows=rows)
