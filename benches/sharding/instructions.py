"""Counts the instructions of a GET with callgrind, without cluster mode and in strict mode."""

import contextlib
import dataclasses
import pathlib
import re
import subprocess
import tempfile

from servers import Server, flavour_of
from servers.wire import Wire

_KEY = "key:000000001234"
_ROUNDS_COUNT = 5


def per_get(binary: str, gets_count: int, *, is_strict: bool) -> float:
    """The whole process's instructions for each unpipelined GET.

    Timers add instructions that depend on the elapsed time, so this takes the lowest of several rounds.
    """
    with tempfile.TemporaryDirectory() as directory:
        output = pathlib.Path(directory) / "counts"
        launcher = pathlib.Path(directory) / "launch"
        launcher.write_text('#!/bin/sh\nexec valgrind --tool=callgrind --callgrind-out-file="$OUT" "$SERVER" "$@"\n')
        launcher.chmod(0o700)
        flavour = dataclasses.replace(flavour_of(binary), binary=str(launcher))
        environment = {"OUT": str(output), "SERVER": binary}
        with Server(flavour, environment=environment) as server, contextlib.closing(Wire(server.port)) as wire:
            if is_strict:
                wire.command("SHARD", "INIT")
                wire.command("SHARD", "MODE", "STRICT")
            wire.command("SET", _KEY, "x" * 100)
            for _ in range(_ROUNDS_COUNT):
                _control(server, "--zero")
                for _ in range(gets_count):
                    wire.command("GET", _KEY)
                _control(server, "--dump")
        dumps = [path.read_text() for path in output.parent.glob("counts.*")]
    totals = [int(total) for dump in dumps for total in re.findall(r"^totals: (\d+)", dump, re.MULTILINE)]
    assert len(totals) == _ROUNDS_COUNT, totals
    return min(totals) / gets_count


def _control(server: Server, action: str) -> None:
    subprocess.run(["callgrind_control", action, str(server.pid)], check=True, capture_output=True)
