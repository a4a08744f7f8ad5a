"""Measures sections. The systems take turns in each row, so that a change in the machine's speed affects all."""

import contextlib
import random
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

from .commands import encode_each
from .table import Measure, Row, Section, Sections, Unit
from .testbed import Binaries, System, Testbed

# A fill arrives in this many pipelines, so that the log and the buffers look like those of a server in use.
_FILL_PIPELINES_COUNT = 200
# What the servers, their launchers and other programs can cause. Any other error is a bug, and ends the run.
_FAILURES = (AssertionError, LookupError, OSError, RuntimeError, ValueError, subprocess.SubprocessError)


@dataclass(frozen=True)
class Result:
    name: str
    size: int
    unit: Unit
    cost: float
    # The costs of the peers, or of the baseline, by name.
    references: dict[str, float]
    remark: str
    guarantee: str
    # The same row at a tenth of the size. Exactly the rows without a peer have one.
    smaller: "Result | None" = None

    @property
    def ratio(self) -> float:
        return self.cost / min(self.references.values())

    @property
    def growth(self) -> float:
        return self.cost / self.smaller.cost if self.smaller else 1


@dataclass(frozen=True)
class Failure:
    name: str
    reason: str


Outcome = Result | Failure


class Survey:
    def __init__(self, binaries: Binaries, seed: int) -> None:
        self._binaries, self._seed = binaries, seed
        # The rows without a peer that wait for their larger size.
        self._halves: dict[str, Outcome] = {}

    def measure(self, sections: Sections) -> Iterator[Outcome]:
        """A failure ends only its row, or the rows of a section that could not be set up."""
        for section in sections:
            with contextlib.ExitStack() as stack:
                try:
                    beds = self._set_up(section, stack)
                except _FAILURES as error:
                    yield from (Failure(section.name_of(row), f"in the setup: {_told(error)}") for row in section.rows)
                    continue
                for row in section.rows:
                    if outcome := self._attempt(section, row, beds):
                        yield outcome
        for name, half in self._halves.items():
            if isinstance(half, Result):
                yield Failure(name, "it was measured at one size only")

    def _set_up(self, section: Section, stack: contextlib.ExitStack) -> dict[System, Testbed]:
        random.seed(f"{self._seed} {section.group} {section.size}")
        fill = encode_each(section.fill())
        step = max(1, len(fill) // _FILL_PIPELINES_COUNT)
        beds = {}
        for system in section.systems:
            with _naming(system):
                beds[system] = bed = stack.enter_context(Testbed(system, self._binaries, section.size, section.options))
                section.start(bed)
                for first in range(0, len(fill), step):
                    bed.client.pump(b"".join(fill[first : first + step]))
                bed.require_no_errors()
                section.prepare(bed)
                bed.require_no_errors()
        if System.REDIS in beds:
            for bed in beds.values():
                bed.redis = beds[System.REDIS]
        return beds

    def _attempt(self, section: Section, row: Row, beds: dict[System, Testbed]) -> Outcome | None:
        """Returns nothing for the smaller size of a row without a peer."""
        name, own = section.name_of(row), beds[System.HOLDFAST]
        smaller = self._halves.pop(name, None)
        if isinstance(smaller, Failure):
            return None
        try:
            cost, remark = self._cost(name, row.measure, own) / row.per, own.remark
            if row.baseline:
                references = {row.baseline.name: self._cost(name, row.baseline.measure, own) / row.per}
            else:
                references = {peer.value: self._cost(name, row.measure, beds[peer]) / row.per for peer in row.peers}
            outcome: Outcome = Result(name, section.size, row.unit, cost, references, remark, row.guarantee, smaller)
        except _FAILURES as error:
            outcome = Failure(name, _told(error))
        if row.baseline and not smaller:
            self._halves[name] = outcome
            return outcome if isinstance(outcome, Failure) else None
        return outcome

    def _cost(self, name: str, measure: Measure, bed: Testbed) -> float:
        """A row's random data depends on its name, and not on the rows before it."""
        random.seed(f"{self._seed} {name}")
        with _naming(bed.system):
            bed.remark = ""
            bed.new_errors()  # Those of an earlier row have failed that row.
            cost = measure(bed)
            bed.require_no_errors()
            if cost <= 0:
                raise ValueError(f"a cost of {cost}")
        return cost


@contextlib.contextmanager
def _naming(system: System) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        error.add_note(system.value)
        raise


def _told(error: Exception) -> str:
    return ": ".join([*getattr(error, "__notes__", []), type(error).__name__, " ".join(str(error).split())[:500]])
