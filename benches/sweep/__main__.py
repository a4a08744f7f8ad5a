"""The server's CPU time for everyday commands and for two job queues, against the cheaper of Redis 8.8 and Valkey 9.1.

python3 benches/sweep                            all rows; the peers sync every write and never rewrite their AOF
python3 benches/sweep --only 'EVAL|BullMQ'
python3 benches/sweep --most 1.1 --mean 0.75     exit status 1 if a ratio, or their geometric mean, is higher
python3 benches/sweep --instructions OLD NEW     two builds by callgrind's counts, which a busy machine changes little

A command is sent by 20 clients with pipelines of 16. A queue's figure is for one job, from adding it to its end.
It needs redis-benchmark, npm, Debian's ruby-sidekiq, and the servers of tests/servers/references.py.
"""

import argparse
import re
import statistics
import sys
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests"))

import queues
import rows
from servers import Server, flavour_of, target_directory
from servers.callgrind import Callgrind
from servers.references import REDIS_8, VALKEY_9

_KEYS_COUNT = 10_000
_KEYS_COUNT_IN_CALLGRIND = 1_000
_ROUNDS_COUNT = 3
# A round takes about this much of a peer's CPU time, within the bounds of its row.
_ROUND_MICROS = 150_000
_NO_SNAPSHOTS = ("--save", "")
_NO_REWRITES = ("--auto-aof-rewrite-percentage", "0")


class Row(NamedTuple):
    name: str
    # Takes a port, and a number of commands or jobs.
    load: Callable[[int, int], None]
    count_min: int
    count_max: int


def _rows(pattern: str, keys_count: int) -> list[Row]:
    known = [Row(name, partial(rows.send, words, keys_count), 3_200, 64_000) for name, words in rows.COMMANDS.items()]
    known += [Row("BullMQ", queues.bullmq, 1_000, 4_000), Row("Sidekiq", queues.sidekiq, 1_000, 4_000)]
    chosen = [row for row in known if re.search(pattern, row.name)]
    if not chosen:
        sys.exit(f"no row matches {pattern}")
    return chosen


def _micros_worked(server: Server) -> float:
    """From the scheduler's counters, which are finer than clock ticks."""
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{server.pid}/task").glob("*/schedstat")) / 1000


def _micros_for_each(server: Server, row: Row, count: int) -> float:
    before = _micros_worked(server)
    row.load(server.port, count)
    return (_micros_worked(server) - before) / count


def compare_with_peers(binary: str, pattern: str) -> dict[str, float]:
    """Prints each row, and returns its ratio to the cheaper peer."""
    chosen, ratios = _rows(pattern, _KEYS_COUNT), {}
    programs = [(binary, _NO_SNAPSHOTS), (REDIS_8.binary(), _NO_REWRITES), (VALKEY_9.binary(), _NO_REWRITES)]
    with ExitStack() as stack:
        servers = [stack.enter_context(Server(flavour_of(program), extra=options)) for program, options in programs]
        for server in servers:
            rows.fill(server.port, _KEYS_COUNT)
        print(f"{'CPU time in µs':20} {'Holdfast':>9} {'Redis':>9} {'Valkey':>9} {'ratio':>6}")
        for row in chosen:
            _, *warm_up = (_micros_for_each(server, row, row.count_min) for server in servers)
            # Whole pipelines for all clients.
            count = min(row.count_max, max(1, int(_ROUND_MICROS / min(warm_up) / row.count_min)) * row.count_min)
            rounds = [[_micros_for_each(server, row, count) for server in servers] for _ in range(_ROUNDS_COUNT)]
            own, *peers = map(statistics.median, zip(*rounds, strict=True))
            ratios[row.name] = own / min(peers)
            print(f"{row.name:20}", *(f"{it:9.2f}" for it in (own, *peers)), f"{ratios[row.name]:6.2f}", flush=True)
    return ratios


def count_instructions(binary: str, chosen: list[Row]) -> list[float]:
    """The instructions of all threads for one command or job of each row."""
    with closing(Callgrind(binary)) as callgrind, Server(flavour_of(str(callgrind.launcher)), extra=_NO_SNAPSHOTS) as server:
        rows.fill(server.port, _KEYS_COUNT_IN_CALLGRIND)
        return [callgrind.count(server.pid, partial(row.load, server.port, row.count_min)) / row.count_min for row in chosen]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to start")
    parser.add_argument("--only", default="", metavar="REGEX", help="the rows whose name matches")
    parser.add_argument("--most", type=float, default=float("inf"), metavar="RATIO", help="the limit for each row")
    parser.add_argument("--mean", type=float, default=float("inf"), metavar="RATIO", help="the limit for the mean")
    parser.add_argument("--instructions", nargs=2, metavar=("OLD", "NEW"), help="needs valgrind, and no peers")
    options = parser.parse_args()
    if options.instructions:
        chosen = _rows(options.only, _KEYS_COUNT_IN_CALLGRIND)
        counts = [count_instructions(binary, chosen) for binary in options.instructions]
        for row, old, new in zip(chosen, *counts, strict=True):
            print(f"{row.name:20} {old:9,.0f} {new:9,.0f} ({new / old - 1:+.1%})")
        return 0
    ratios = compare_with_peers(options.server, options.only)
    mean = statistics.geometric_mean(ratios.values())
    highest = sorted(ratios, key=ratios.__getitem__, reverse=True)[:5]
    print(f"mean {mean:.2f}; highest:", ", ".join(f"{name} {ratios[name]:.2f}" for name in highest))
    return int(mean > options.mean or max(ratios.values()) > options.most)


if __name__ == "__main__":
    sys.exit(main())
