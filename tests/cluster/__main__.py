"""Three nodes as their clients see them.

    python3 tests/cluster                          everything, short: about a minute
    python3 tests/cluster --part hand-over         one part: passing, hand-over, failover, sentinel, operating
    python3 tests/cluster --rounds 20              20 hand-overs on a long log, no reply later than 100 ms; 20 failovers of each kind

Exit status: 0 all is well, 1 something is not as it should be.
"""

import argparse
import pathlib
import sys
import time
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import failover  # noqa: E402
import hand_over  # noqa: E402
import mishaps  # noqa: E402
import moving  # noqa: E402
import one_server  # noqa: E402
import operating  # noqa: E402
import passing  # noqa: E402
import sentinel_clients  # noqa: E402
import sentinel_replies  # noqa: E402
from nodes import Cluster  # noqa: E402
from servers import target_directory  # noqa: E402


def main():
    """Parses the command line and runs the parts."""
    options = arguments()
    parts = {
        "passing": passing_part,
        "hand-over": hand_over_part,
        "failover": failover_part,
        "sentinel": sentinel_part,
        "operating": operating_part,
    }
    chosen = [options.part] if options.part else list(parts)
    passed = all([parts[name](options) for name in chosen])
    return 0 if passed else 1


def arguments():
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--part", choices=["passing", "hand-over", "failover", "sentinel", "operating"])
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", help="only checks with this in their names")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    return parser.parse_args()


def checked(check, *arguments):
    """Runs one check; says how it went."""
    began = time.monotonic()
    try:
        check(*arguments)
    except Exception:  # noqa: BLE001
        print(f"FAILED {check.__name__}")
        traceback.print_exc()
        return False
    print(f"passed {check.__name__} ({time.monotonic() - began:.1f} s)", flush=True)
    return True


def passing_part(options):
    """Clients of followers."""
    return run_part(options, passing.CHECKS + one_server.CHECKS)


def hand_over_part(options):
    """Planned changes of the leader."""

    def hand_overs(cluster):
        hand_over.run(cluster, options.rounds)

    return run_part(options, [hand_overs, *hand_over.CHECKS, *moving.CHECKS])


def failover_part(options):
    """Leaders that die."""

    def failovers(cluster):
        failover.run(cluster, options.rounds)

    return run_part(options, [failovers, *failover.CHECKS])


def sentinel_part(options):
    """Clients that know Sentinel."""

    def of(check):
        def run(cluster):
            check(cluster, options.rounds)

        run.__name__ = check.__name__
        return run

    return run_part(options, [*sentinel_replies.CHECKS, *map(of, sentinel_clients.CHECKS)])


def operating_part(options):
    """Clusters that are started, rescued and fed."""
    return all([checked(check, options.server) for check in chosen_of(options, operating.CHECKS + mishaps.CHECKS)])


def chosen_of(options, checks):
    """Those that were asked for."""
    return [check for check in checks if not options.only or options.only in check.__name__]


def run_part(options, checks):
    """Runs checks on one cluster."""
    checks = chosen_of(options, checks)
    with Cluster(options.server, options=("--holdfast-files-dir", "files")) as cluster:
        passed = all([checked(check, cluster) for check in checks])
        cluster.is_kept = options.keep or not passed
    return passed


if __name__ == "__main__":
    sys.exit(main())
