"""CPU time and memory of a job at size N and at 10 N, on one node and through a follower.

    python3 benches/scaling                     all jobs
    python3 benches/scaling --job 'blocked'     jobs whose name matches
    python3 benches/scaling --place follower

Each figure is divided by the job's units of work, so a cost that is proportional has a ratio near 1. The exit
status is 1 if a ratio is above --ratio-max.
"""

import argparse
import pathlib
import re
import resource
import statistics
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager

TESTS = pathlib.Path(__file__).resolve().parents[2] / "tests"
sys.path[1:1] = [str(TESTS)]

from jobs import JOBS, Job
from places import Cost, Place, follower, one_node
from servers import target_directory

PLACES: dict[str, Callable[[str], AbstractContextManager[Place]]] = {"one node": one_node, "follower": follower}
# Less growth than this is the allocator's noise, and gives no ratio.
NOISE_BYTES = 16 << 20


def measure(job: Job, size: int, place: str, server: str, rounds: int) -> Cost:
    """The median cost, with new servers for each round."""
    costs = []
    for _ in range(rounds):
        with PLACES[place](server) as started:
            costs.append(job.run(started, size))
    seconds = statistics.median(cost.seconds for cost in costs)
    return Cost(costs[0].units, seconds, statistics.median(cost.peak_bytes for cost in costs))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to measure")
    parser.add_argument("--job", default="", help="a regular expression")
    parser.add_argument("--place", choices=list(PLACES))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--ratio-max", type=float, default=2.0)
    options = parser.parse_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))

    print(f"{'':46} {'N':>8}  {'µs per unit at N, 10 N':>24} ratio  {'peak MiB at N, 10 N':>20} ratio")
    is_proportional = True
    for job in (job for job in JOBS if re.search(options.job, job.name)):
        for place in [options.place] if options.place else PLACES:
            small, large = (measure(job, job.size * n, place, options.server, options.rounds) for n in (1, 10))
            micros = [1e6 * cost.seconds / cost.units for cost in (small, large)]
            cpu = micros[1] / micros[0]
            memory = large.peak_bytes / max(10 * small.peak_bytes, NOISE_BYTES)
            is_proportional &= max(cpu, memory) <= options.ratio_max
            print(
                f"{job.name:36} {place:9} {job.size:8,}  {micros[0]:12.1f}{micros[1]:12.1f} {cpu:5.1f}  "
                f"{small.peak_bytes / 2**20:10.1f}{large.peak_bytes / 2**20:10.1f} {memory:5.1f}",
                flush=True,
            )
    return 0 if is_proportional else 1


if __name__ == "__main__":
    sys.exit(main())
