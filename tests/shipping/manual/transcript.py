"""Runs a page's commands as a reader would, and compares their output with what the page shows."""

import re
import tempfile
import time
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path

from .pages import ROOT, Step
from .shell import Shell

_RETRY_SECONDS_MAX = 45
_RETRY_PAUSE_SECONDS = 0.2
_LOG_LINES_SHOWN = 12

# What a client hears while a node starts or a leader is elected. A reader would try again.
_NOT_READY = re.compile(r"Could not connect|Connection refused|Server closed|\b(LOADING|CLUSTERDOWN|UNKNOWN)\b")
# The journal archiver adds such a line when a run is slow.
_PROGRESS = re.compile(r"(?m)^so far archived .*\n")
_ASKS_TO_REPEAT = re.compile(r"# repeat until")
_STARTS_JOB = re.compile(r" &(\s|$)")
# `wait` passes on the status of a process that was killed on purpose.
_ENDS_IN_WAIT = re.compile(r"; wait\b[^;]*$")
_SHOWS_STATUS = "echo $?"


@dataclass(frozen=True)
class Programs:
    """The binaries under test."""

    server: Path
    doctor: Path


def run_steps(steps: list[Step], programs: Programs) -> None:
    with tempfile.TemporaryDirectory(prefix="holdfast-docs-") as name:
        directory = Path(name)
        release = _imitate_checkout(directory, programs)
        with Shell(directory, release) as shell:
            for step, following in zip_longest(steps, steps[1:]):
                shows_status = following is not None and following.command == _SHOWS_STATUS
                try:
                    _run_step(shell, step, may_fail=shows_status or bool(_ENDS_IN_WAIT.search(step.command)))
                except AssertionError as failure:
                    raise AssertionError(f"{step.place}: {step.command}\n{failure}\n{_logs(directory)}") from None


def _imitate_checkout(directory: Path, programs: Programs) -> Path:
    release = directory / "target" / "release"
    release.mkdir(parents=True)
    (release / "holdfast").symlink_to(programs.server)
    (release / "holdfast-doctor").symlink_to(programs.doctor)
    (directory / "docs").symlink_to(ROOT / "docs")
    (directory / "tools").mkdir()
    for script in ("three-nodes", "three-shards", "slow-link"):
        (directory / "tools" / script).symlink_to(ROOT / "tools" / script)
    return release


def _run_step(shell: Shell, step: Step, *, may_fail: bool) -> None:
    command = step.command
    if _STARTS_JOB.search(command):
        # A job's output would turn up in that of later commands.
        command = f"{{ {command}\n}} >>jobs.log 2>&1"
    shows_outage = any(_NOT_READY.search(line) for line in step.expected)
    deadline = time.monotonic() + _RETRY_SECONDS_MAX
    while True:
        status, output = shell.run(command)
        is_early = bool(_NOT_READY.search(output)) != shows_outage
        if _matches(step.expected, output) and (status == 0 or may_fail or shows_outage) and not is_early:
            return
        if not (is_early or _ASKS_TO_REPEAT.search(command)) or time.monotonic() > deadline:
            shown = "".join(f"{line}\n" for line in step.expected)
            raise AssertionError(f"--- the page shows\n{shown}--- the command printed, with status {status}\n{output}")
        time.sleep(_RETRY_PAUSE_SECONDS)


def _matches(expected: list[str], output: str) -> bool:
    """A line of just `...` stands for any lines; within a line, `...` stands for any text."""
    pattern = "".join(
        r"(?:.*\n)*" if line == "..." else ".*".join(map(re.escape, line.split("..."))) + r"\n" for line in expected
    )
    lines = "".join(f"{line.rstrip()}\n" for line in _PROGRESS.sub("", output).rstrip().splitlines())
    return re.fullmatch(pattern, lines) is not None


def _logs(directory: Path) -> str:
    parts = []
    for log in sorted([*directory.glob("*.log"), *directory.glob("*/*.log")]):
        if lines := log.read_text(errors="replace").splitlines()[-_LOG_LINES_SHOWN:]:
            parts += [f"--- end of {log.relative_to(directory)}", *lines]
    return "\n".join(parts)
