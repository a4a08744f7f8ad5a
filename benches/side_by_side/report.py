"""Turns the rounds of all servers into medians, ratios and verdicts. Caller: `__main__.py`."""

from statistics import median


def head(names):
    """The table's first line."""
    columns = "".join(f"{name + '/s':>11} {'p50/p99/p99.9 ms':>19} {'CPU µs':>7} |" for name in names)
    return f"{'row':22}{columns} {'ratio':>5} {'need':>5}"


def rates(side):
    """The median rate of a side."""
    return median(figures.rps for figures in side.figures)


def latencies(side):
    """The medians of p50, p99 and p99.9."""
    return tuple(median(getattr(f, name) for f in side.figures) for name in ("p50", "p99", "p999"))


def line(name, sides, required):
    """One line of the table, and whether the ratio to the faster peer meets the requirement."""
    *peers, ours = sides
    ratio = rates(ours) / max(map(rates, peers))
    met = ratio >= required
    verdict = ("ok" if met else "BELOW") if required else "-"
    return f"{name:22}{''.join(map(_column, sides))} {ratio:5.2f} {required:5.2f}  {verdict}", met


def _column(side):
    spread = "/".join(f"{ms:.2f}" for ms in latencies(side))
    cpu = f"{median(side.cpu_micros):.1f}" if side.cpu_micros else ""
    return f"{rates(side):11,.0f} {spread:>19} {cpu:>7} |"


def disk_note(sides):
    """What the device did in the median durable run of each side, and whether all flushed."""
    parts, durable = [], True
    for side in sides:
        if not side.disks:
            return "disk counters are not readable", True
        durable = durable and all(counters.durable() for counters in side.disks)
        writes = median(c.writes for c in side.disks)
        flushes = median(c.flushes for c in side.disks)
        megabytes = median(c.megabytes for c in side.disks)
        parts.append(f"{side.name} {writes:,.0f} writes, {flushes:,.0f} flushes, {megabytes:,.0f} MB")
    return "; ".join(parts), durable
