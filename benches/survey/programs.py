"""The CPU time of the doctor, and of the peers' checkers."""

import contextlib
import os
import re
import shlex
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from servers.children import spawned
from servers.polling import WAIT_SECONDS_MAX

from .testbed import System, Testbed


def doctor(bed: Testbed, *words: str | Path, status: int = 0, variables: Mapping[str, str] | None = None) -> float:
    """The cost includes that of the testbed's server, if the doctor gets its URL."""
    # It gets none of the user's credentials. `trial` finds the server on the PATH.
    environment = {"PATH": str(bed.binaries.servers[System.HOLDFAST].parent), **(variables or {})}
    before = bed.micros()
    micros = _run(bed, [bed.binaries.doctor, *words], status, environment)
    return micros + (bed.micros() - before if bed.url in words else 0)


def checker(bed: Testbed, system: System, kind: str, path: Path) -> float:
    """`kind` is rdb or aof."""
    server = bed.binaries.servers[system]
    return _run(bed, [server.with_name(server.name.replace("server", f"check-{kind}")), path], 0, {})


def _run(bed: Testbed, command: Sequence[str | Path], status: int, environment: Mapping[str, str]) -> float:
    """The peak memory becomes the row's remark."""
    errors, peak_kib = bed.new_path(), 0
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    with (
        errors.open("w") as log,
        spawned(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log, env=environment) as child,
    ):
        while not (ended := os.wait4(child.pid, os.WNOHANG))[0]:
            if time.monotonic() > deadline:
                raise TimeoutError(f"{command} does not end")
            peak_kib = max(peak_kib, _peak_kib(child.pid))
            time.sleep(0.005)
        _, wait_status, usage = ended
        child.returncode = os.waitstatus_to_exitcode(wait_status)
    if child.returncode != status:
        raise RuntimeError(
            f"exit status {child.returncode} of {shlex.join(map(str, command))}: {errors.read_text()[-300:]}"
        )
    bed.remark = f"peak {peak_kib * 1024 / 1e6:.0f} MB"
    return 1e6 * (usage.ru_utime + usage.ru_stime)


def _peak_kib(pid: int) -> int:
    """The figure of `wait4` would include this process's memory, which the child shares until its exec."""
    with contextlib.suppress(OSError):
        if found := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()):
            return int(found[1])
    return 0
