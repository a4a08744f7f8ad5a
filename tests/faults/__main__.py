"""Three real nodes, real clients, faults in random order: is every answer that was given true?

    python3 tests/faults                               about two minutes, as CI runs it
    python3 tests/faults --mode long --minutes 60      until an hour is over, in runs of two minutes
    python3 tests/faults --failovers 20                how long nobody writes after the leader is gone, 20 times each way
    python3 tests/faults --only "kill -9,pause"        these faults only
    python3 tests/faults --scenarios torn              the scenarios with this in their names only
    python3 tests/faults --slow-follower               how long writes take while a follower's syncs take 200 ms
    python3 tests/faults --read-leases                 with `holdfast-read-leases yes`, and readers that stay at each node
    python3 tests/faults --mutant all                  a build with the feature `mutants`: each (or the one named) must be convicted
    python3 -m unittest discover -s tests/faults       the checker itself

Needs root (network namespaces), `ip`, `tc`, `nft` and a C compiler. Exit status: 0 all is well, 1 something
was lost, doubled, stale or wrong, 2 a tool is missing.
"""

import argparse
import pathlib
import random
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import bank_changes  # noqa: E402
import counters  # noqa: E402
import failovers  # noqa: E402
import mutants  # noqa: E402
import promises  # noqa: E402
import read_leases  # noqa: E402
import scenarios  # noqa: E402
import slow_nodes  # noqa: E402
from audit_shim import ShimMissing  # noqa: E402
from cluster import Cluster  # noqa: E402
from network import ToolMissing  # noqa: E402
from runs import FAST_SECONDS, Run, Totals, form, kinds, scenario_findings  # noqa: E402
from servers import target_directory  # noqa: E402

_RUN_SECONDS = 120
_SLOW_FOLLOWER_SECONDS = 10
_SCENARIOS = (*scenarios.SCENARIOS, *promises.SCENARIOS, *slow_nodes.SCENARIOS, *counters.SCENARIOS)


def main():
    """Parses the command line and runs the mode."""
    options = arguments()
    try:
        if options.mutant:
            return 0 if mutants.convict(options) else 1
        if options.failovers:
            return 0 if measured(options, failovers.measure, options.failovers) else 1
        if options.slow_follower:
            return 0 if measured(options, slow_nodes.measure, options.seconds or _SLOW_FOLLOWER_SECONDS) else 1
        if options.scenarios is not None:
            return 0 if scenarios_hold(options) else 1
        return 0 if proofs(options) else 1
    except (ShimMissing, ToolMissing) as missing:
        print(f"!!! THE FAULTS CANNOT BE RUN: a tool is missing: {missing}", file=sys.stderr)
        return 2


def arguments():
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--mode", choices=["fast", "long"], default="fast")
    parser.add_argument("--minutes", type=float, default=60.0, help="of the long mode")
    parser.add_argument("--seconds", type=float, default=None, help="of one run, instead of the mode's")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--clients", type=int, default=12)
    parser.add_argument("--only", default="", help="names of faults, separated by commas")
    parser.add_argument("--failovers", type=int, default=0, help="measure so many failovers of each kind")
    parser.add_argument("--slow-follower", action="store_true", help="measure writes while a follower's syncs take 200 ms")
    parser.add_argument("--scenarios", nargs="?", const="", help="only scenarios: all, or those with this in their names")
    parser.add_argument("--without-scenarios", action="store_true", help="only random faults")
    parser.add_argument("--read-leases", action="store_true", help="turn read leases on, and bound the delay of writes")
    parser.add_argument("--real-syncs", action="store_true", help="sync the real disk too")
    parser.add_argument("--mutant", default="", help="which fault of its own the binary is to have, or all in turn")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    bank_changes.add_option(parser)
    options = parser.parse_args()
    options.without_scenarios |= bool(options.only)
    return options


def proofs(options):
    """The sound build: every scenario and every run must find nothing."""
    if not options.without_scenarios and not scenarios_hold(options):
        return False
    if options.mode == "fast":
        return Run(options, options.seed, options.seconds or FAST_SECONDS).passes()
    end, seed, total, passed = time.monotonic() + 60 * options.minutes, options.seed, Totals(), True
    while time.monotonic() < end and passed:
        run = Run(options, seed, options.seconds or _RUN_SECONDS)
        passed = run.passes()
        total.add(run)
        seed += 1
    total.show()
    shortfalls = total.shortfalls(options.minutes, kinds(options)) if passed else []
    for shortfall in shortfalls:
        print(f"  FINDING: {shortfall}")
    return passed and not shortfalls


def scenarios_hold(options):
    """Runs those that were asked for, or all."""
    known = (*_SCENARIOS, *(read_leases.SCENARIOS if options.read_leases else ()))
    chosen = [scenario for scenario in known if (options.scenarios or "") in scenario.__name__]
    if not chosen:
        raise SystemExit(f"scenarios are: {', '.join(scenario.__name__ for scenario in known)}")
    return not any([scenario_findings(options, scenario) for scenario in chosen])


def measured(options, measure, amount):
    """On the real disk, and with a log that no snapshot shortens: what faults need would count as the server's."""
    cluster = Cluster(options.server, syncs="real", sizes=())
    try:
        for node in cluster.nodes:
            node.shim.keep_no_undo()
        form(cluster)
        return measure(cluster, amount)
    finally:
        cluster.close(keep=options.keep)


if __name__ == "__main__":
    sys.exit(main())
