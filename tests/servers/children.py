"""Pausing a child process, and ending one with a block."""

import contextlib
import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any


def pause(process: subprocess.Popen) -> None:
    """Returns once all of its threads have stopped. They run on until one has taken the signal, which can take a while."""
    process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


def resume(process: subprocess.Popen) -> None:
    process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def spawned(command: Sequence[str | Path], **options: Any) -> Iterator[subprocess.Popen]:
    """Like `Popen`, but the end of the block kills the process."""
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()
