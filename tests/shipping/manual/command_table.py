"""Generates the tables of docs/commands.md from the replies of the server, and compares them with the page."""

import difflib
from collections import defaultdict
from pathlib import Path
from typing import Any

import comparison
from pages import ROOT, Failure
from surface import surface_of

_PAGE = ROOT / "docs" / "commands.md"
_BEGIN = "<!-- begin generated: python3 tests/docs --write-commands -->\n"
_END = "<!-- end generated -->\n"


def check(server: Path) -> None:
    found, wanted = _PAGE.read_text(encoding="utf-8"), _regenerated(server)
    if found != wanted:
        lines = difflib.unified_diff(found.splitlines(), wanted.splitlines(), "page", "server", n=0, lineterm="")
        raise Failure("\n".join([*lines, "run: python3 tests/docs --write-commands"]))


def write(server: Path) -> None:
    _PAGE.write_text(_regenerated(server), encoding="utf-8")


def _regenerated(server: Path) -> str:
    head, begin, rest = _PAGE.read_text(encoding="utf-8").partition(_BEGIN)
    _, end, tail = rest.partition(_END)
    if not end:
        raise Failure("docs/commands.md has lost the markers around its generated part")
    ours = surface_of(server, "--holdfast-compatibility", "8")
    return head + begin + "\n".join(["", *comparison.lines(ours), ""]) + _tables(ours.commands) + end + tail


def _tables(commands: dict[str, Any]) -> str:
    groups = defaultdict(list)
    for name, docs in commands.items():
        groups[docs["group"]].append(name)
    count = f"The server has {len(commands)} commands. `COMMAND DOCS` gives each one's arguments and complexity."
    lines = ["## All commands", "", count, "", "| Group | Commands |", "|---|---|"]
    lines += [f"| {group} | {_listed(names)} |" for group, names in sorted(groups.items())]
    lines += ["", "| Command | Subcommands |", "|---|---|"]
    for name, docs in sorted(commands.items()):
        if subcommands := [full.partition("|")[2] for full in docs.get("subcommands", {})]:
            lines.append(f"| {_listed([name])} | {_listed(subcommands)} |")
    return "\n".join([*lines, "", ""])


def _listed(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in sorted(name.upper() for name in names))
