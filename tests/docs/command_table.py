"""Generates the tables of docs/commands.md from a server's COMMAND DOCS, and compares them with the page."""

import difflib
import json
import subprocess
import tempfile
import time
from collections import defaultdict
from pathlib import Path
from typing import Any

from pages import ROOT, Failure

_PAGE = ROOT / "docs" / "commands.md"
_BEGIN = "<!-- begin generated: python3 tests/docs --write-commands -->\n"
_END = "<!-- end generated -->\n"
_START_SECONDS_MAX = 60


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
    return head + begin + _tables(_command_docs(server)) + end + tail


def _tables(commands: dict[str, Any]) -> str:
    groups = defaultdict(list)
    for name, docs in commands.items():
        groups[docs["group"]].append(name)
    lines = ["", f"The server has {len(commands)} commands.", "", "| Group | Commands |", "|---|---|"]
    lines += [f"| {group} | {_listed(names)} |" for group, names in sorted(groups.items())]
    lines += ["", "| Command | Subcommands |", "|---|---|"]
    for name, docs in sorted(commands.items()):
        if subcommands := [full.partition("|")[2] for full in docs.get("subcommands", {})]:
            lines.append(f"| {_listed([name])} | {_listed(subcommands)} |")
    return "\n".join([*lines, "", ""])


def _listed(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in sorted(name.upper() for name in names))


def _command_docs(server: Path) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as directory:
        start = [str(server), "--port", "0", "--unixsocket", "socket", "--logfile", "log"]
        ask = ["redis-cli", "-e", "-s", "socket", "--json", "command", "docs"]
        with subprocess.Popen(start, cwd=directory) as process:
            try:
                deadline = time.monotonic() + _START_SECONDS_MAX
                while process.poll() is None and time.monotonic() < deadline:
                    answer = subprocess.run(ask, cwd=directory, capture_output=True, check=False)
                    if answer.returncode == 0:
                        commands: dict[str, Any] = json.loads(answer.stdout)
                        return commands
                    time.sleep(0.1)
            finally:
                process.kill()
        raise Failure(f"the server did not answer COMMAND DOCS:\n{Path(directory, 'log').read_text()}")
