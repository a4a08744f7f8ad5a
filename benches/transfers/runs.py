"""What every system of the benchmark is asked to do, and what one run yields."""

import math
import resource
import subprocess
import time
from collections.abc import Sequence
from typing import NamedTuple

CLIENTS_COUNT = 50
# High enough that no transfer overdraws, although each one is checked.
OPENING_BALANCE = 1_000_000


class Run(NamedTuple):
    """The transfers that were acknowledged, and how busy the load generator was, as a share of one core."""

    transfers_count: int
    per_second: float
    generator_share: float
    # Of a whole pipeline. pgbench does not report it.
    p99_ms: float = math.nan


def run_transfers(
    generator: str, port: int, accounts_count: int, depth: int, seconds: float, *options: str, clients_count: int = CLIENTS_COUNT
) -> Run:
    """Runs the program `transfer-load` with these further options."""
    command = [generator, f"--port={port}", f"--accounts={accounts_count}", f"--clients={clients_count}"]
    output, share = run_generator([*command, f"--depth={depth}", f"--seconds={seconds}", *options])
    count, elapsed, p99_ms = output.split()
    return Run(int(count), int(count) / float(elapsed), share, float(p99_ms))


def run_generator(command: Sequence[str], standard_input: str | None = None) -> tuple[str, float]:
    """Returns the program's output, and the share of one core that it used."""
    before, began = _children_seconds(), time.monotonic()
    output = subprocess.check_output(command, input=standard_input, text=True)
    return output, (_children_seconds() - before) / (time.monotonic() - began)


def _children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def verify(system: str, accounts_count: int, runs: Sequence[Run], total: int, entries_count: int) -> None:
    """Raises unless the sum is unchanged, and the journal has one entry for each acknowledged transfer."""
    expected = (accounts_count * OPENING_BALANCE, sum(run.transfers_count for run in runs))
    if (total, entries_count) != expected:
        raise RuntimeError(f"{system}: the sum and the journal's length are {total, entries_count}, not {expected}")
