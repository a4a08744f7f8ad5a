"""Holdfast beside Redis 8.8 and Valkey 9.1 with `appendfsync always`, in one run, alternating.

    python3 benches/side_by_side                      all rows, 5 rounds
    python3 benches/side_by_side --row "SET 50x16"    rows whose name matches this
    python3 benches/side_by_side --quick              fewer requests, 3 rounds
    python3 benches/side_by_side --three              three nodes beside three servers that replicate
    python3 benches/side_by_side --ours PATH --peer PATH --json FILE --chart FILE

`python3 tests/servers/references.py` installs the peers. Prints medians, the ratio to the faster peer, p50/p99/p99.9, what the disk did, and whether each required
ratio is met. Exit status 0 if all are, 1 if not, 2 if a peer is missing.
"""

import argparse
import json
import pathlib
import re
import resource
import shutil
import sys
from dataclasses import asdict

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))

import chart  # noqa: E402
import measure  # noqa: E402
import report  # noqa: E402
import rows  # noqa: E402
from servers import flavour_of, target_directory  # noqa: E402
from servers.references import REDIS_8, VALKEY_9  # noqa: E402


class Run:
    """The options, and what has been found so far."""

    def __init__(self, options):
        self.ours = flavour_of(options.ours)
        self.flavours = [*map(flavour_of, options.peer), self.ours]
        self.scale = 0.2 if options.quick else 1.0
        self.rounds = options.rounds or (3 if options.quick else 5)
        self.failed = []
        self.results = {}
        self.rates = {}

    def show(self, name, sides, required):
        """Prints one line and remembers the verdict."""
        text, met = report.line(name, sides, required)
        print(text, flush=True)
        if not met:
            self.failed.append(name)
        self.results[name] = [[asdict(figures) for figures in side.figures] for side in sides]
        self.rates[name] = {side.name: report.rates(side) for side in sides}

    def show_disk(self, name, sides):
        """Each durable run must have written and flushed."""
        note, durable = report.disk_note(sides)
        print(f"{'':22} {note}")
        if not durable:
            self.failed.append(f"{name}: no flush seen")

    def require(self, name, met, text):
        """A requirement that is no ratio of rates."""
        print(f"{name:22} {text}  {'ok' if met else 'BELOW'}", flush=True)
        if not met:
            self.failed.append(name)

    def all(self, chosen, special):
        """Every chosen row."""
        print(report.head(flavour.name for flavour in self.flavours))
        for row in (row for row in chosen if row.kind in ("durable", "reads")):
            sides = measure.durable_row(row, self.flavours, self.rounds, self.scale)
            self.show(row.name, sides, row.required)
            if row.kind == "durable":
                self.show_disk(row.name, sides)
        in_memory = [row for row in chosen if row.kind == "memory"]
        if in_memory:
            for row, sides in measure.memory_rows(in_memory, self.flavours, self.rounds, self.scale):
                hits = min(min(side.extra) for side in sides)
                self.show(row.name, sides, row.required)
                self.require("  its hits", hits >= 0.99, f"{100 * hits:.1f} %, at least 99")
        for name in special:
            self.special(name)

    def three_nodes(self, pattern):
        """The rows of clusters."""
        import three  # which needs redis-py
        print(report.head(flavour.name for flavour in self.flavours))
        for row in (row for row in three.ROWS if re.search(pattern, row.name, re.I)):
            self.show(row.name, three.row(row, self.flavours, self.rounds, self.scale), row.required)

    def special(self, name):
        """The rows that are more than one load."""
        if name == "GET during SET 50x16":
            sides = measure.get_during_set(self.flavours, self.rounds, self.scale)
            self.show(name, sides, 0)
            self.show_disk(name, sides)
            p99 = [report.latencies(side)[1] for side in sides]
            sets = [report.median(side.extra) for side in sides]
            p99, sets = (min(p99[:-1]), p99[-1]), (max(sets[:-1]), sets[-1])
            self.require("  its GET p99", p99[1] <= p99[0] / 3, f"{p99[0]:.2f} -> {p99[1]:.2f} ms, at most a third")
            text = f"{sets[0]:,.0f} -> {sets[1]:,.0f}/s, {sets[1] / sets[0]:.2f} times, at least 1.5"
            self.require("  its SETs", sets[1] >= 1.5 * sets[0], text)
        elif name == "10000 connections":
            sides = measure.many_connections(self.flavours, min(3, self.rounds), self.scale)
            self.show(name, sides, 0)
            self.show_disk(name, sides)
        elif name == "zset of 1M members":
            for command, sides in measure.big_zset(self.flavours, min(3, self.rounds), self.scale):
                self.show(f"{command} of 1M members", sides, 0)
                if command == "ZADD":
                    self.show_disk(name, sides)
                slower = [report.median(side.extra) for side in sides]
                text = " | ".join(f"{times:.2f}" for times in slower) + " times slower than with 10,000 members, at most 4"
                self.require("  its O(log n)", slower[-1] <= 4, text)
        else:
            for pipeline in (1, 4):
                passed, lines = measure.default_set(self.ours, self.scale, pipeline)
                print("\n".join(f"    {line}" for line in lines))
                self.require(name, passed, f"redis-benchmark's default set runs without an error at pipeline {pipeline}")


def main():
    """Parses the command line and runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--peer", action="append", help="another server to compare with; may be repeated")
    parser.add_argument("--ours", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--row", default="", help="only rows in whose name this regular expression is found")
    parser.add_argument("--rounds", type=int, default=0)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--three", action="store_true", help="the rows of three nodes only (needs redis-py)")
    parser.add_argument("--json", help="write every round's figures to this file")
    parser.add_argument("--chart", help="draw the medians into this SVG file")
    options = parser.parse_args()
    try:
        options.peer = options.peer or [REDIS_8.binary(), VALKEY_9.binary()]
    except RuntimeError as error:
        print(f"!!! A PEER IS MISSING: {error}", file=sys.stderr)
        return 2
    if shutil.which("redis-benchmark") is None:
        print("!!! redis-benchmark is missing (Debian: redis-tools)", file=sys.stderr)
        return 2
    if not pathlib.Path(options.ours).exists():
        print(f"!!! {options.ours} is missing: cargo build --release", file=sys.stderr)
        return 2
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    run = Run(options)
    if options.three:
        run.three_nodes(options.row)
    else:
        run.all(*rows.select(options.row))
    if options.json:
        pathlib.Path(options.json).write_text(json.dumps(run.results, indent=1))
    if options.chart:
        pathlib.Path(options.chart).write_text(chart.draw(run.rates))
    print(f"\n{len(run.failed)} below what is required" + "".join(f"\n  {name}" for name in run.failed))
    return 1 if run.failed else 0


if __name__ == "__main__":
    sys.exit(main())
