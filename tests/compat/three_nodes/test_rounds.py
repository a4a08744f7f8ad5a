"""Several clients spread over three nodes, and the same clients on one redis-server: all replies must agree.

    python3 tests/cluster_differential                                  60 seconds of rounds
    python3 tests/cluster_differential --seed 7 --first-round 3 --rounds 1      one round again
    python3 tests/cluster_differential --faults transfer                no kills

A round (`steps.py`) is a seeded sequence of pipelines, transactions, blocking commands, pub/sub, protocol changes and
closes. In between, and with commands in flight, leadership is transferred or the leader is killed. The data commands
and their comparison are those of `tests/compat/differential`.

Exit status: 0 all agreed, 1 something differed, 2 redis-server is missing.
"""

import argparse
import collections
import contextlib
import itertools
import pathlib
import random
import shutil
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[1:1] = [str(TESTS), str(TESTS / "compat" / "differential")]

from link import Link
from pairs import Difference
from servers import Server, flavour_of, target_directory
from servers.group import Group
from servers.polling import TimedOut
from steps import ClusterRound
from tables import Table

STEPS_SHOWN = 25
# One PFDEBUG GETREG exceeds the default, and the writes behind it would then rightly get UNKNOWN in a kill.
OPTIONS = ["--holdfast-receipt-bytes-max", "16mb"]


def main():
    """Plays rounds until the time is up or one differs."""
    options = arguments()
    if not options.peer:
        print("!!! A PEER IS MISSING: redis-server (Debian: redis-server)", file=sys.stderr)
        return 2
    print(f"seed {options.seed}", flush=True)
    counts = collections.Counter()
    with Server(flavour_of(options.peer), mode="volatile") as peer, Group(options.server, options=OPTIONS) as cluster:
        with contextlib.closing(Link(peer.port)) as link:
            table = Table(link.beside())
        deadline = time.monotonic() + options.seconds
        for number in itertools.islice(itertools.count(options.first_round), options.rounds):
            source = random.Random(f"{options.seed}-{number}")
            with contextlib.closing(ClusterRound(cluster, peer.port, table, source, counts)) as this:
                try:
                    this.play(options.faults)
                except (Difference, TimedOut, OSError) as error:
                    print(*this.trace[-STEPS_SHOWN:], sep="\n")
                    print(f"FAILED --seed {options.seed} --first-round {number} --rounds 1: {error}")
                    cluster.is_kept = True
                    return 1
            counts["rounds"] += 1
            if time.monotonic() >= deadline:
                break
    print("no difference:", ", ".join(f"{count} {what}" for what, count in sorted(counts.items())))
    return 0


def arguments():
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--peer", default=shutil.which("redis-server") or "", help="redis-server 7.0")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--first-round", type=int, default=0)
    parser.add_argument("--rounds", type=int, help="the most rounds to play")
    parser.add_argument("--seconds", type=float, default=60, help="no round starts later")
    parser.add_argument("--faults", nargs="*", choices=["transfer", "kill"], default=["transfer", "kill"])
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
