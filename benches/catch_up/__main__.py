"""Nodes that catch up under load: how long it takes, and what it costs the others.

    python3 benches/catch_up                both: about a quarter of an hour
    python3 benches/catch_up --only away    a follower misses 5 minutes of writes at full speed, which then go on: it catches
                                            up within 3 minutes, and the leader's resident memory never rises by over 64 MiB
    python3 benches/catch_up --only join    a fourth node joins 2 GB under a fixed rate: p99.9 stays within twice its usual
    python3 benches/catch_up --away-seconds 10 --keys 100000 --megabytes 100 --usual-seconds 5 -- --save ""

What follows `--` is given to each node. Exit status 0 if each limit is met, 1 if not, 2 if a program is missing.
"""

import argparse
import pathlib
import sys

_TESTS = pathlib.Path(__file__).resolve().parents[2] / "tests"
sys.path[1:1] = [str(_TESTS), str(_TESTS / "cluster")]

import away  # noqa: E402
import join  # noqa: E402
from nodes import Cluster  # noqa: E402
from servers import target_directory  # noqa: E402

_PARTS = {"away": away, "join": join}


def main():
    """Runs each part on a cluster of its own."""
    options, met = arguments(), True
    for program in (options.server, options.pace):
        if not pathlib.Path(program).exists():
            print(f"cannot run without {program}: cargo build --release -p holdfast -p holdfast-benches", file=sys.stderr)
            return 2
    for name in [options.only] if options.only else _PARTS:
        print(name, flush=True)
        with Cluster(options.server, options=(*_PARTS[name].SETTINGS, *options.settings)) as cluster:
            cluster.is_kept = options.keep
            cluster.all_follow()
            for limit, holds in _PARTS[name].measure(cluster, options).items():
                print(f"  {'met' if holds else 'MISSED'}: {limit}", flush=True)
                met &= holds
    return 0 if met else 1


def arguments():
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--pace", default=str(target_directory() / "release" / "pace"), help="the load generator")
    parser.add_argument("--only", choices=list(_PARTS))
    parser.add_argument("--usual-seconds", type=float, default=30, help="of the load before anything happens")
    parser.add_argument("--keys", type=int, default=1_000_000, help="that the load reads and writes, of 100 bytes each")
    parser.add_argument("--away-seconds", type=float, default=300)
    parser.add_argument("--away-by", choices=["kill", "pause"], default="kill", help="a paused node keeps its connections")
    parser.add_argument("--catch-up-seconds", type=float, default=180, help="that the follower may take")
    parser.add_argument("--megabytes", type=int, default=2000, help="that the new node is to take, beside those keys")
    parser.add_argument("--rate", type=int, default=5000, help="commands a second while it joins; half of them write")
    parser.add_argument("--join-seconds", type=float, default=600, help="after which it is given up")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    parser.add_argument("settings", nargs="*", help="options of the nodes")
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
