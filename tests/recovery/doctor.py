"""Runs holdfast-doctor and parses its JSON."""

import json
import pathlib
import subprocess
from typing import Any


class Doctor:
    """One build of the doctor."""

    def __init__(self, program: pathlib.Path) -> None:
        self.program = program

    def run(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        """Runs it, whatever its exit status."""
        command = [str(argument) for argument in (self.program, *arguments)]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=120)

    def output(self, *arguments: object) -> str:
        """The output of a run that must succeed."""
        done = self.run(*arguments)
        assert done.returncode == 0, f"{done.args} ended with {done.returncode}:\n{done.stdout[-2000:]}{done.stderr}"
        return done.stdout

    def report(self, *arguments: object) -> Any:
        """The JSON report of a run that must succeed."""
        return json.loads(self.output(*arguments, "--json"))

    def history(self, *arguments: object) -> list[Any]:
        """The changes that `history` lists."""
        return [json.loads(line) for line in self.output("history", *arguments, "--json").splitlines()]
