"""Rows that each type of collection has. Its key is `a`."""

from collections.abc import Callable, Mapping

from ..commands import Commands, duplicate
from ..steps import Repeat, Step, restore, rows
from ..table import Row


def generic_rows(build: Callable[[str], Commands]) -> list[Row]:
    """`build` gives the commands that create such a collection at a key."""
    steps: dict[str, Step] = {
        "COPY": "COPY a d REPLACE",
        "DUMP": "DUMP a",
        "MEMORY USAGE": "MEMORY USAGE a",
        "RENAME": "RENAME a x; RENAME x a",
        "MOVE": "MOVE a 1; SELECT 1; MOVE a 0; SELECT 0",
        "build and DEL": lambda: [*build("e"), "DEL e"],
    }
    return [*rows(steps), Row("RESTORE", restore("a"))]


def consuming_rows(steps: Mapping[str, Step], source: str = "a") -> list[Row]:
    """Rows whose steps use up the key `d`, which is a duplicate of `source`."""
    return [Row(name, Repeat(step, before=duplicate(source))) for name, step in steps.items()]


def deleting_rows() -> list[Row]:
    return consuming_rows({"DEL": "DEL d", "UNLINK": "UNLINK d"})
