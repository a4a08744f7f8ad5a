"""Starts as many suites at once as the cores can serve, and prints each one's output when it ends."""

import os
import subprocess
import time
from dataclasses import dataclass

from servers import repository_root, target_directory

# The end of a PID namespace also ends every process that a suite has left behind.
_UNSHARE = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
_PRIVATE_NETWORK = """
ip link set lo up
# An address that is not a loopback one, for the test of protected mode. The link leads nowhere.
ip link add own type veth peer name nowhere
ip address add 192.0.2.2/24 dev own
ip link set own up
ip link set nowhere up
# Suites name their own network namespaces after process ids, which are no longer unique.
mkdir -p /run/netns
mount -t tmpfs netns /run/netns
export npm_config_offline=true
"""


@dataclass(frozen=True)
class Suite:
    """A shell command, run in the root of the repository."""

    name: str
    command: str
    # How many cores it needs to keep to the time limits that it checks.
    cores: float
    # Only catches a hang. A busy disk makes synced writes five times slower.
    seconds_max: int = 600
    # Runs on the machine's network, because it downloads while it runs.
    is_online: bool = False


@dataclass(frozen=True)
class Outcome:
    """How a suite ended."""

    suite: Suite
    status: int
    seconds: float
    cpu_seconds: float
    output: str


class _Run:
    def __init__(self, suite: Suite) -> None:
        self.suite = suite
        self.log = target_directory() / "suites" / f"{suite.name.replace(' ', '-')}.log"
        self.log.parent.mkdir(parents=True, exist_ok=True)
        network, setup = ([], "") if suite.is_online else (["--net"], _PRIVATE_NETWORK)
        # The shell stays, as process 1, to reap orphans.
        script = f'{setup}timeout --verbose --kill-after=10 {suite.seconds_max} sh -ec "$1"; exit'
        self.began = time.monotonic()
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [*_UNSHARE, *network, "sh", "-ec", script, "sh", suite.command],
                cwd=repository_root(),
                env={**os.environ, "PYTHONUNBUFFERED": "1"},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )

    def finish(self, wait_status: int, cpu_seconds: float) -> Outcome:
        self.process.returncode = status = os.waitstatus_to_exitcode(wait_status)
        seconds = time.monotonic() - self.began
        output = self.log.read_text(errors="replace")
        print(f"\n== {self.suite.name}: {self.suite.command}\n{output}", end="")
        print(f"-- {self.suite.name}: status {status}, {seconds:.0f} s", flush=True)
        return Outcome(self.suite, status, seconds, cpu_seconds, output)


def run_all(suites: list[Suite], cores: float) -> list[Outcome]:
    """Starts the suites in order, but lets a later one pass where only it fits."""
    waiting, outcomes = list(suites), []
    running: dict[int, _Run] = {}
    try:
        while waiting or running:
            for suite in list(waiting):
                if not running or suite.cores + sum(run.suite.cores for run in running.values()) <= cores:
                    waiting.remove(suite)
                    run = _Run(suite)
                    running[run.process.pid] = run
            pid, wait_status, usage = os.wait4(-1, 0)
            if pid in running:
                outcomes.append(running.pop(pid).finish(wait_status, usage.ru_utime + usage.ru_stime))
    finally:
        for run in running.values():
            run.process.kill()
    return outcomes
