"""Counts the instructions of a server process with callgrind. Callers: the benchmarks."""

import re
import shlex
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

_ROUNDS_COUNT = 5


class Callgrind:
    """`launcher` is a program that runs `binary` under callgrind, for use wherever a server binary is expected.

    The server gets the clock of `slow_clock.c`, so that its time slices hold as many commands as at full speed.
    """

    def __init__(self, binary: str) -> None:
        self._directory = tempfile.TemporaryDirectory()
        self.launcher = Path(self._directory.name) / "holdfast"
        command = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={self._directory.name}/counts-%p", binary]
        clock = f"{self._directory.name}/slow_clock.so"
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", "-o", clock, Path(__file__).with_name("slow_clock.c")], check=True)
        self.launcher.write_text(f'#!/bin/sh\nLD_PRELOAD={shlex.quote(clock)} exec {shlex.join(command)} "$@"\n')
        self.launcher.chmod(0o700)

    def close(self) -> None:
        self._directory.cleanup()

    def count(self, pid: int, load: Callable[[], object]) -> int:
        """The instructions of all threads during `load`.

        Timers add instructions that depend on the elapsed time, so this takes the lowest of several rounds.
        """
        return min(self._round(pid, load) for _ in range(_ROUNDS_COUNT))

    def _round(self, pid: int, load: Callable[[], object]) -> int:
        _control(pid, "--zero")
        load()
        _control(pid, "--dump")
        dump = max(self.launcher.parent.glob(f"counts-{pid}.*"), key=lambda path: int(path.suffix[1:]))
        [total] = re.findall(r"^totals: (\d+)", dump.read_text(), re.MULTILINE)
        return int(total)


def _control(pid: int, action: str) -> None:
    subprocess.run(["callgrind_control", action, str(pid)], check=True, capture_output=True)
