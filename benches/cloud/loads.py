"""The loads, the data that they need, and the figures of one run."""

import subprocess
from collections.abc import Sequence
from typing import NamedTuple

import runs
from systems import System

_KEYS_COUNT = 20_000
_KEYS_PER_COMMAND = 1000
_SESSION = "v" * 300
# Enough for the highest rate at a latency of 50 ms.
_POOL_SIZE = 1000
# A system that answers less than this share of the arrivals has a growing queue, and no steady latency.
_ANSWERED_SHARE_MIN = 0.95


class Figures(NamedTuple):
    """What the program `arrivals` prints."""

    per_second: float
    reads_count: float
    read_min_ms: float
    read_p50_ms: float
    read_p99_ms: float
    writes_count: float
    write_min_ms: float
    write_p50_ms: float
    write_p99_ms: float


class Load(NamedTuple):
    """Requests arrive at random with a mean `rate`. Without one, each connection sends as soon as it is answered."""

    name: str
    connections: int = _POOL_SIZE
    rate: int = 0
    read_percent: int = 0

    def run(self, generator: str, system: System, seconds: float) -> Figures:
        write = system.transfer if self is TRANSFERS else f"SET session:<payer> {_SESSION} EX 3600"
        command = [generator, f"--port={system.port}", f"--connections={self.connections}", f"--seconds={seconds}"]
        command += [f"--keys={_KEYS_COUNT}", f"--write={write}{system.after_write}", "--read=GET session:<payer>"]
        command += [f"--read-percent={self.read_percent}", *([f"--rate={self.rate}"] if self.rate else [])]
        pairs = (line.split("=") for line in subprocess.check_output(command, text=True).split())
        return Figures(**{name: float(value) for name, value in pairs})

    def is_sustained(self, figures: Figures) -> bool:
        return figures.per_second >= _ANSWERED_SHARE_MIN * self.rate


LONE_WRITER = Load("One writer", connections=1)
RANDOM_WRITES = tuple(Load(f"{rate:,} writes/s", rate=rate) for rate in (1000, 2000, 5000, 10_000, 20_000))
RANDOM_SESSIONS = Load("Sessions at 10,000/s", rate=10_000, read_percent=80)
WRITERS = Load("50 writers", connections=50)
SESSIONS = Load("Sessions, 50 clients", connections=50, read_percent=80)
TRANSFERS = Load("Transfers, 50 clients", connections=50)
ALL = (LONE_WRITER, *RANDOM_WRITES, RANDOM_SESSIONS, WRITERS, SESSIONS, TRANSFERS)

# The figures of each system, by its name, under each load.
Results = dict[str, dict[Load, Figures]]


def fill(system: System) -> None:
    """Creates the sessions and the accounts."""
    for prefix, value in (("session", _SESSION), ("account", runs.OPENING_BALANCE)):
        for keys in _keys(prefix):
            system.call("MSET", *(word for key in keys for word in (key, value)))


def verify_transfers(name: str, system: System, rounds: Sequence[Figures]) -> None:
    total = sum(int(balance) for keys in _keys("account") for balance in system.call("MGET", *keys))
    acknowledged = [runs.Run(int(it.writes_count), it.per_second, generator_share=0) for it in rounds]
    runs.verify(name, _KEYS_COUNT, acknowledged, total, system.call("XLEN", "journal"))


def _keys(prefix: str) -> list[list[str]]:
    firsts = range(0, _KEYS_COUNT, _KEYS_PER_COMMAND)
    return [[f"{prefix}:{first + offset:07}" for offset in range(_KEYS_PER_COMMAND)] for first in firsts]
