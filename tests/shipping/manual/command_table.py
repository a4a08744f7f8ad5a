"""Generates the tables of docs/commands.md from the replies of the server. As a program, it rewrites the page."""

import argparse
from collections import defaultdict
from pathlib import Path
from typing import Any

from servers import target_directory

from . import comparison
from .pages import ROOT
from .surface import surface_of

PAGE = ROOT / "docs" / "commands.md"
COMMAND = "cd tests && python3 -m shipping.manual.command_table"
_BEGIN = f"<!-- begin generated: {COMMAND} -->\n"
_END = "<!-- end generated -->\n"


def regenerated(server: Path) -> str:
    head, begin, rest = PAGE.read_text(encoding="utf-8").partition(_BEGIN)
    _, end, tail = rest.partition(_END)
    assert end, "docs/commands.md has lost the markers around its generated part"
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


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    PAGE.write_text(regenerated(parser.parse_args().server.resolve()), encoding="utf-8")
