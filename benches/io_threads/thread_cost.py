"""Measures what one load costs the thread that executes commands, from the scheduler's counters in /proc."""

import pathlib
import re
import subprocess
from typing import NamedTuple

from servers import Server

_KEYS_COUNT = 10_000


class Cost(NamedTuple):
    """Per command, except for the rate."""

    thread_micros: float
    sleeps: float
    process_micros: float
    per_second: float


def measure(server: Server, command: str, clients_count: int, requests_count: int) -> Cost:
    """Runs `command` without pipelining."""
    thread = server.command_thread()
    before = _counters(server, thread)
    load = f"-p {server.port} -c {clients_count} -n {requests_count} -d 100 -r {_KEYS_COUNT} -t {command} -q"
    report = subprocess.run(["redis-benchmark", *load.split()], capture_output=True, text=True, check=True).stdout
    [rate] = re.findall(r"([\d.]+) requests per second", report)
    used = [(after - start) / requests_count for start, after in zip(before, _counters(server, thread), strict=True)]
    return Cost(used[0], used[1], used[2], float(rate))


def _counters(server: Server, thread: pathlib.Path) -> tuple[float, float, float]:
    nanoseconds = int((thread / "schedstat").read_text().split()[0])
    [sleeps] = re.findall(r"^voluntary_ctxt_switches:\s+(\d+)", (thread / "status").read_text(), re.MULTILINE)
    return nanoseconds / 1000, int(sleeps), server.seconds_worked() * 1e6
