"""Prints the results as Markdown, with a column for each system."""

from collections.abc import Iterable

import loads
from loads import Figures, Load, Results


def print_tables(results: Results) -> None:
    systems = results.values()
    _print_head("Requests per second", results)
    for load in (loads.WRITERS, loads.SESSIONS, loads.TRANSFERS):
        _print_row(load.name, (f"{round(it[load].per_second, -1):,.0f}" for it in systems))
    _print_head("Median / p99 in ms", results)
    for load in (loads.LONE_WRITER, *loads.RANDOM_WRITES):
        _print_row(load.name, (_write_latency(load, it[load]) for it in systems))
    load = loads.RANDOM_SESSIONS
    _print_row(f"{load.name}: reads", (_read_latency(load, it[load]) for it in systems))
    _print_row(f"{load.name}: writes", (_write_latency(load, it[load]) for it in systems))


def _read_latency(load: Load, figures: Figures) -> str:
    return f"{figures.read_p50_ms:.2f} / {figures.read_p99_ms:.1f}" if load.is_sustained(figures) else "Overloaded"


def _write_latency(load: Load, figures: Figures) -> str:
    return f"{figures.write_p50_ms:.2f} / {figures.write_p99_ms:.1f}" if load.is_sustained(figures) else "Overloaded"


def _print_head(title: str, results: Results) -> None:
    print()
    _print_row(title, results)
    print("|---" * (1 + len(results)) + "|")


def _print_row(title: str, cells: Iterable[str]) -> None:
    print(f"| {title} | {' | '.join(cells)} |", flush=True)
