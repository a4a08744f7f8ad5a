"""One bash session on a pseudo-terminal, in namespaces of its own.

The private network lets every page use the ports that it shows. The private process namespace ends
everything that a page has started. The terminal makes redis-cli print what a reader sees.
"""

import os
import pty
import re
import select
import subprocess
import time
import tty
from pathlib import Path
from typing import Self

_COMMAND_SECONDS_MAX = 90
_FINISHED = re.compile(rb"\0(\d+)\0")
# Bash reports a killed job some time later, in the output of an unrelated command.
_JOB_NOTICE = re.compile(r"^.*line \d+: +\d+ (Killed|Terminated).*\n", re.MULTILINE)

# Reads NUL-terminated commands, and prints each one's exit status between two NULs.
_LOOP = r"""
ip link set lo up || exit
umask 022
_status=0
while IFS= read -r -d '' _command; do
    (exit $_status)
    eval "$_command" </dev/null
    _status=$?
    printf '\0%d\0' $_status
done
"""


class Shell:
    """Runs commands one after another; variables and background jobs last until it is closed."""

    def __init__(self, directory: Path, programs_directory: Path) -> None:
        unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child"]
        if os.geteuid() != 0:
            unshare.append("--map-root-user")
        environment = {**os.environ, "PATH": f"{programs_directory}:{os.environ['PATH']}", "TERM": "dumb"}
        environment.pop("REDISCLI_AUTH", None)
        self._terminal, other_end = pty.openpty()
        tty.setraw(other_end)
        self._process = subprocess.Popen(
            [*unshare, "bash", "--norc", "-c", _LOOP],
            cwd=directory,
            env=environment,
            stdin=subprocess.PIPE,
            stdout=other_end,
            stderr=other_end,
            bufsize=0,
        )
        os.close(other_end)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        # At the end of its input bash exits, and the kernel kills the rest of its namespace first.
        try:
            self._process.communicate(timeout=10)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        os.close(self._terminal)

    def run(self, command: str) -> tuple[int, str]:
        """Returns the command's exit status and its output, standard error included."""
        assert self._process.stdin is not None
        output = b""
        deadline = time.monotonic() + _COMMAND_SECONDS_MAX
        try:
            self._process.stdin.write(command.encode() + b"\0")
            while not (finished := _FINISHED.search(output)):
                if not select.select([self._terminal], [], [], max(0, deadline - time.monotonic()))[0]:
                    raise AssertionError(f"still running after {_COMMAND_SECONDS_MAX} s: {output!r}")
                output += os.read(self._terminal, 1 << 16)
        except OSError as error:
            raise AssertionError(f"the shell ended (it needs unshare, ip and namespaces): {output!r}") from error
        text = output[: finished.start()].decode(errors="replace").replace("\r", "")
        return int(finished[1]), _JOB_NOTICE.sub("", text)
