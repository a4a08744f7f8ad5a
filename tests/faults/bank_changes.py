"""A change stream of the bank's accounts, which must have exactly one entry for each acknowledged change of a balance.

Callers: `runs.py`, and `tests/sharding/resharding`.
"""

import argparse
import itertools
from collections.abc import Iterable, Sequence

from bank import ACCOUNT_PREFIX
from cluster import PORT, Node
from failures import require
from scenarios import write_anywhere
from servers.changes import entries_by_key

_STREAM = "bank-changes"


def add_option(parser: argparse.ArgumentParser) -> None:
    # A rule changes how writes, expiry and slot moves run, so runs without one are needed too.
    choices = ("odd-seeds", "always", "never")
    parser.add_argument("--change-stream", choices=choices, default=choices[0], help="which runs have one")


def is_wanted(options: argparse.Namespace, seed: int) -> bool:
    return {"odd-seeds": seed % 2 == 1, "always": True, "never": False}[options.change_stream]


def create(nodes: Sequence[Node], tags: Iterable[str]) -> None:
    """Call it before the banks of these hash tags open their accounts."""
    prefixes = itertools.chain(*(("PREFIX", f"{{{tag}}}:{ACCOUNT_PREFIX}") for tag in tags))
    write_anywhere(nodes, "CHANGES", "CREATE", _STREAM, *prefixes, "VALUES", "BOTH")


def audit(shards: Iterable[Sequence[Node]], statements: dict[str, list[int]]) -> None:
    """Compares the entries with all balances that each account has had."""
    entries = entries_by_key(_STREAM, ([(node.host, PORT) for node in nodes] for nodes in shards))
    require(entries.keys() == statements.keys(), f"the change streams have the keys {list(entries)}")
    for account, balances in statements.items():
        changes = [("put", *pair) for pair in itertools.pairwise([None, *map(str, balances)])]
        for number, (change, entry) in enumerate(itertools.zip_longest(changes, entries[account])):
            found = entry and (entry["op"], entry.get("old"), entry.get("new"))
            require(found == change, f"change {number} of {account} is {change}, but its entry is {entry}")
    print(f"{sum(map(len, entries.values())):,} changes of a balance have one entry each")
