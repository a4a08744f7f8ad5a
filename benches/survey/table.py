"""The form of the table. Building it is cheap, because data is made only for the rows that are measured."""

import enum
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from .commands import Commands
from .testbed import PEERS, System, Testbed

SCALE_MIN = 0.01
SMALL = 10

Measure = Callable[[Testbed], float]


class Unit(enum.Enum):
    MICROSECONDS = enum.auto()
    BYTES = enum.auto()


@dataclass(frozen=True)
class Baseline:
    """A similar job in Holdfast, for a row that the peers cannot run."""

    name: str
    measure: Measure


@dataclass(frozen=True)
class Row:
    name: str
    measure: Measure
    baseline: Baseline | None = None
    # The number of items that the job has to touch. It divides the costs.
    per: float = 1
    unit: Unit = Unit.MICROSECONDS
    peers: tuple[System, ...] = PEERS
    # What Holdfast promises for this cost, and the peers do not.
    guarantee: str = ""


def one_node(bed: Testbed) -> None:
    bed.serve_from([bed.start_node()])


def nothing(_: Testbed) -> None:
    pass


@dataclass(frozen=True)
class Section:
    """Rows that share new servers and their data. They run in order, but none needs an earlier one.

    If the rows have baselines, the table has their section twice: with the sizes n and 10 n.
    """

    group: str
    # 0 if the costs depend on no size. `<r>` in a command is a random number below it.
    size: int
    rows: list[Row]
    fill: Callable[[], Commands] = list
    # It runs after the fill.
    prepare: Callable[[Testbed], object] = nothing
    options: tuple[str, ...] = ()
    start: Callable[[Testbed], object] = one_node

    @property
    def systems(self) -> tuple[System, ...]:
        return (System.HOLDFAST,) if all(row.baseline for row in self.rows) else tuple(System)

    def name_of(self, row: Row) -> str:
        size = f" [{abbreviated(self.size)}]" if self.size and not row.baseline else ""
        return f"{self.group}: {row.name}{size}"


Sections = Iterator[Section]


@dataclass(frozen=True)
class Scale:
    factor: float

    def __call__(self, size: int) -> int:
        """A large size, which stays above the small one."""
        return max(2 * SMALL, round(size * self.factor))

    def clients(self, count: int) -> int:
        """A number of connections. It never grows, because open files are limited."""
        return min(count, self(count))

    def tenfold(self, size: int) -> tuple[int, int]:
        """The sizes n and 10 n."""
        return self(size), 10 * self(size)


def abbreviated(size: int) -> str:
    if size >= 1_000_000:
        return f"{size / 1e6:g}M"
    return f"{size / 1e3:g}k" if size >= 1000 else str(size)
