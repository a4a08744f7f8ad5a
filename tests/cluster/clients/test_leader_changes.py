"""Real client libraries through a follower, with Sentinel and behind HAProxy, across changes of the leader.

    python3 tests/clients                  10 rounds, each of three transfers, a rolling restart, a pause and a kill
    python3 tests/clients --rounds 1       the short run of CI
    python3 tests/clients --library ioredis --event restart --pause-ms 0

All libraries run side by side. No booking may be lost, half done or late, and no worker may exit. Only a client whose
node is killed or paused may double one or see an error; `events.py` has the rules, and `libraries.py` the exceptions.
The run ends with a table. Its gaps are not checked.
"""

import argparse
import contextlib
import itertools
import pathlib
import sys
from collections import defaultdict

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from deployment import Deployment
from events import EVENTS, Event, await_calm
from libraries import LIBRARIES, prepare
from servers import target_directory
from workload import Counts, Workload, start_all


def main() -> int:
    options = arguments()
    environments = prepare()
    libraries = [it for it in LIBRARIES if not options.library or it.name in options.library]
    events = [it for it in EVENTS if not options.event or it.name in options.event]
    with Deployment(options.server) as deployment, contextlib.ExitStack() as stack:
        stack.enter_context(deployment.haproxy())
        workloads = [
            Workload(deployment, library, route, environments[library], options.pause_ms / 1000)
            for library in libraries
            for route in library.routes
        ]
        for workload in workloads:
            stack.callback(workload.kill)
        start_all(workloads)
        has_passed = run(deployment, workloads, events, options.rounds)
        deployment.is_kept = options.keep or not has_passed
    print("passed" if has_passed else "FAILED")
    return 0 if has_passed else 1


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--library", nargs="+", choices=sorted({it.name for it in LIBRARIES}))
    parser.add_argument("--event", nargs="+", choices=[it.name for it in EVENTS])
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--pause-ms", type=int, default=50, help="the pause between two bookings of a client")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    return parser.parse_args()


def run(deployment: Deployment, workloads: list[Workload], events: list[Event], rounds: int) -> bool:
    """Prints the failures and the table. Returns whether there was no failure."""
    totals: dict[Workload, dict[Event, Counts]] = {workload: defaultdict(Counts) for workload in workloads}
    has_passed = True
    for number, event in itertools.product(range(1, rounds + 1), events):
        print(f"round {number}: {event.name}", flush=True)
        await_calm(workloads)
        event.run(deployment, workloads)
        for workload in workloads:
            counts = workload.take_counts()
            totals[workload][event].add(counts)
            for failure in event.failures(workload, counts):
                print(f"  FAILED {workload.key}: {failure}", flush=True)
                has_passed = False
    print_row("Client", "Route", "Bookings", *(event.name.capitalize() for event in events))
    for workload, by_event in totals.items():
        acknowledged = sum(counts.acknowledged for counts in by_event.values())
        print_row(workload.library.name, workload.route.value, str(acknowledged), *map(describe, by_event.values()))
    return has_passed


def print_row(*cells: str) -> None:
    print("|", " | ".join(cell.ljust(12) for cell in cells), "|")


def describe(counts: Counts) -> str:
    faults = {
        "failed": counts.errors.total(),
        "doubled": counts.doubled,
        "half done": counts.half_done,
        "late": counts.late,
        "lost": counts.lost,
    }
    return ", ".join([f"{counts.gap_seconds:.1f} s", *(f"{count} {name}" for name, count in faults.items() if count)])


if __name__ == "__main__":
    sys.exit(main())
