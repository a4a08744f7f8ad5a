"""The text of the results."""

from collections.abc import Iterable, Iterator
from statistics import geometric_mean

from .run import Failure, Outcome, Result
from .table import Unit, abbreviated

LEGEND = "   ratio growth  row, Holdfast's cost, and the costs of the peers or of the baseline"

_WORST_COUNT = 20
_RATIO_AIMS = {Unit.MICROSECONDS: 1.5, Unit.BYTES: 1.1}
_GROWTH_AIM = 3
_UNITS = {
    Unit.MICROSECONDS: ((1e6, "s"), (1e3, "ms"), (1, "µs")),
    Unit.BYTES: ((1e6, "MB"), (1e3, "kB"), (1, "B")),
}


def line(outcome: Outcome) -> str:
    if isinstance(outcome, Failure):
        return f"{'FAILED':>8} {'':6}  {outcome.name}: {outcome.reason}"
    growth, parts = "", [f"{_amount(outcome.cost, outcome.unit):>9}"]
    if smaller := outcome.smaller:
        growth = f"{outcome.growth:.2f}"
        parts[0] += f" at {abbreviated(outcome.size)}"
        parts.append(f"{_amount(smaller.cost, smaller.unit)} at {abbreviated(smaller.size)}")
    parts += [f"{name} {_amount(cost, outcome.unit)}" for name, cost in outcome.references.items()]
    parts += filter(None, [outcome.remark, outcome.guarantee])
    return f"{outcome.ratio:8.2f} {growth:>6}  {outcome.name:64} {'; '.join(parts)}"


def failures(outcomes: list[Outcome]) -> list[Failure]:
    return [outcome for outcome in outcomes if isinstance(outcome, Failure)]


def summary(outcomes: list[Outcome]) -> Iterator[str]:
    results = sorted((it for it in outcomes if isinstance(it, Result)), key=lambda it: it.ratio, reverse=True)
    compared = [result for result in results if not result.smaller]
    alone = [result for result in results if result.smaller]
    yield from _listing("The worst rows with a peer", [it for it in compared if not it.guarantee][:_WORST_COUNT])
    yield from _listing("Rows that pay for a guarantee; the means count them", [it for it in results if it.guarantee])
    yield from _listing("The worst rows without a peer", [it for it in alone if not it.guarantee][:_WORST_COUNT])
    growing = sorted((it for it in alone if it.growth > _GROWTH_AIM), key=lambda it: it.growth, reverse=True)
    yield from _listing(f"Rows whose cost grows over {_GROWTH_AIM} times", growing)
    yield from _listing("Failures", failures(outcomes))
    yield ""
    if compared:
        yield f"With a peer, by group: {_means_by_group(compared)}"
        yield f"With a peer: {len(compared)} rows, geometric mean {_mean(compared):.2f}; {_counts_over_aims(compared)}"
    if alone:
        growth = geometric_mean(result.growth for result in alone)
        yield f"Without a peer: {len(alone)} rows, geometric mean {_mean(alone):.2f} of the baseline, growth {growth:.2f}"
    if failed := {failure.name for failure in failures(outcomes)}:
        yield f"INCOMPLETE: the means lack the rows that failed ({len(failed)})"


def _listing(title: str, outcomes: Iterable[Outcome]) -> list[str]:
    lines = list(map(line, outcomes))
    return ["", title, *lines] if lines else []


def _mean(results: list[Result]) -> float:
    return geometric_mean(result.ratio for result in results)


def _means_by_group(results: list[Result]) -> str:
    groups: dict[str, list[Result]] = {}
    for result in results:
        groups.setdefault(result.name.partition(":")[0], []).append(result)
    return ", ".join(f"{group} {_mean(members):.2f}" for group, members in sorted(groups.items()))


def _counts_over_aims(results: list[Result]) -> str:
    def over(unit: Unit) -> str:
        return f"{sum(it.unit is unit and it.ratio > _RATIO_AIMS[unit] for it in results)} over {_RATIO_AIMS[unit]}"

    return f"{over(Unit.MICROSECONDS)} in CPU time, {over(Unit.BYTES)} in memory"


def _amount(value: float, unit: Unit) -> str:
    factor, symbol = next((it for it in _UNITS[unit] if value >= it[0]), _UNITS[unit][-1])
    return f"{value / factor:.{0 if value / factor >= 100 else 2}f} {symbol}"
