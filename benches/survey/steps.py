"""The CPU time of a step, which is one command or a few. Most rows repeat one."""

import functools
import random
import statistics
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from servers.resp3 import Client

from .commands import Command, Commands, pack
from .table import Baseline, Measure, Row
from .testbed import Testbed

_ROUND_MICROS = 10_000
_ROUNDS_COUNT = 3
# One round is enough for a step that takes this long.
_LONG_MICROS = 600_000
_RANDOM_BOUND_DEFAULT = 1000


@dataclass(frozen=True)
class Numbered:
    """Commands that differ from step to step."""

    make: Callable[[int], Commands]


# In text, `<i>` is the number of the step, and `<r>` a random number below the section's size.
# A function is called once, when the row is measured.
Step = str | list[Command] | Callable[[], Commands] | Numbered


class Repeat:
    """Measures a step in pipelines of `depth`, with at most `count_max` steps in a round.

    `before` runs untimed ahead of each step, and is for steps that use their data up.
    """

    def __init__(self, step: Step, *, before: Step | None = None, depth: int = 256, count_max: int = 3072) -> None:
        self._step = _Encoder(step)
        self._before = _Encoder(before) if before else None
        self._depth = depth
        self._count_max = 1 if before else count_max

    def __call__(self, bed: Testbed) -> float:
        """The median of the rounds. The first step is a warm-up, and short rounds only set the length of the next."""
        warm_up = self._round(bed, range(1))
        bed.require_no_errors()
        if warm_up > _LONG_MICROS:
            return warm_up
        done = count = 1
        samples: list[float] = []
        while len(samples) < _ROUNDS_COUNT:
            micros = self._round(bed, range(done, done + count))
            done += count
            enough = min(self._count_max, int(_ROUND_MICROS / micros))
            if enough > 2 * count or enough == self._count_max > count:
                count, samples = enough, []
            else:
                samples.append(micros)
        bed.drain_others()
        return statistics.median(samples)

    def _round(self, bed: Testbed, numbers: range) -> float:
        if self._before:
            bed.client.pump(self._before.encode(numbers, bed.size))
        parts = (numbers[first : first + self._depth] for first in range(0, len(numbers), self._depth))
        pipelines = [self._step.encode(part, bed.size) for part in parts]
        before = bed.micros()
        for pipeline in pipelines:
            bed.client.pump(pipeline)
        return (bed.micros() - before) / len(numbers)


class _Encoder:
    """Encodes each step once, so that all systems get the same bytes."""

    def __init__(self, step: Step) -> None:
        self._step = step
        self._varies = isinstance(step, Numbered) or (isinstance(step, str) and ("<i>" in step or "<r>" in step))
        self._made: list[bytes] = []

    def encode(self, numbers: range, size: int) -> bytes:
        for number in range(len(self._made), numbers.stop if self._varies else 1):
            self._made.append(pack(self._commands(number, size)))
        return b"".join(self._made[numbers.start : numbers.stop]) if self._varies else self._made[0] * len(numbers)

    def _commands(self, number: int, size: int) -> Commands:
        if isinstance(self._step, Numbered):
            return self._step.make(number)
        if isinstance(self._step, str):
            chosen = random.randrange(size or _RANDOM_BOUND_DEFAULT)
            return self._step.replace("<i>", str(number)).replace("<r>", str(chosen))
        return self._step() if callable(self._step) else self._step


def rows(steps: Mapping[str, Step], baseline: Baseline | None = None, per: float = 1) -> list[Row]:
    """A row for each name and its step."""
    return [Row(name, Repeat(step), baseline, per) for name, step in steps.items()]


def baseline(name: str, step: Step) -> Baseline:
    return Baseline(name, Repeat(step))


def restore(key: str) -> Measure:
    """RESTORE of the server's own DUMP."""
    return lambda bed: Repeat([["RESTORE", "d", 0, bed.client.command("DUMP", key), "REPLACE"]])(bed)


def scan(command: str) -> Measure:
    """A whole iteration. The command has `{}` for the cursor."""

    def measure(bed: Testbed) -> float:
        calls: list[Command] = [command.format(0)]
        with Client(bed.port) as client:
            while (cursor := client(*str(calls[-1]).split())[0]) != "0":
                calls.append(command.format(cursor))
        return Repeat(calls)(bed)

    return measure


def idle_second(bed: Testbed) -> float:
    return bed.cost_of(functools.partial(time.sleep, 1))
