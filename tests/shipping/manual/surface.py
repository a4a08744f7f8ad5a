"""What a server says about itself: its commands, options and INFO fields. Caller: `command_table.py`."""

import json
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from servers.children import spawned
from servers.polling import wait_for

# These lines depend on what the server has been asked.
_BY_USE = ("cmdstat_", "errorstat_", "latency_percentiles_", "db0")


@dataclass(frozen=True)
class Surface:
    """The replies of a server that has just started."""

    # COMMAND DOCS, by name.
    commands: dict[str, Any]
    options: set[str]
    # The fields of each section of INFO, by its title.
    info: dict[str, set[str]]
    memory_stats: set[str]

    def docs_by_full_name(self) -> dict[str, Any]:
        """Commands and subcommands, named as a user types them."""
        subcommands = (item for docs in self.commands.values() for item in docs.get("subcommands", {}).items())
        return {name.upper().replace("|", " "): docs for name, docs in (*self.commands.items(), *subcommands)}


def surface_of(server: Path, *options: str) -> Surface:
    """Starts the server on a Unix socket, and asks it."""
    with tempfile.TemporaryDirectory() as directory:
        start = [str(server), "--port", "0", "--unixsocket", "socket", "--logfile", "log", *options]
        with spawned(start, cwd=directory) as process:

            def answers() -> Surface:
                assert process.poll() is None, f"{server} has ended:\n{Path(directory, 'log').read_text()}"
                return _ask_all(directory)

            return wait_for(answers, f"{server} answers", tolerated=subprocess.CalledProcessError)


def _ask_all(directory: str) -> Surface:
    def ask(form: str, *words: str) -> str:
        command = ["redis-cli", "-e", "-s", "socket", form, *words]
        return subprocess.run(command, cwd=directory, capture_output=True, check=True, text=True).stdout

    # DBSIZE fails until the server has loaded. INFO has other fields before that.
    ask("--raw", "dbsize")
    return Surface(
        commands=json.loads(ask("--json", "command", "docs")),
        options=set(json.loads(ask("--json", "config", "get", "*"))),
        info=_sections(ask("--raw", "info", "everything")),
        memory_stats=set(json.loads(ask("--json", "memory", "stats"))) - {"db.0"},
    )


def _sections(info: str) -> dict[str, set[str]]:
    sections: dict[str, set[str]] = {}
    fields: set[str] = set()
    for line in info.splitlines():
        if line.startswith("# "):
            fields = sections.setdefault(line[2:], set())
        elif line and not line.startswith(_BY_USE):
            fields.add(line.partition(":")[0])
    return sections
