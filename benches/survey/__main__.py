"""The CPU time or memory of every feature, on a small and a large input.

python3 benches/survey                            all rows
python3 benches/survey '^sets: S(DIFF|INTER)'     the rows whose name matches
python3 benches/survey --scale 0.01 '^ledger'     a trial, whose figures mean little

A row with peers gives Holdfast's cost over that of the cheaper of Redis 8.8 and Valkey 9.1. Any other row gives its
ratio to a baseline, and the growth of its cost from size n to 10 n. The exit status is 1 if a row could not be
measured, or got an error reply. The doctor is the one beside the server, unless HOLDFAST_DOCTOR names another.

It needs the servers of tests/servers/references.py. Some rows also need redis-benchmark, openssl, SeaweedFS, npm or
Debian's ruby-sidekiq.
"""

import argparse
import os
import re
import resource
import signal
import sys
from pathlib import Path

sys.path[:1] = [str(Path(__file__).resolve().parents[2] / folder) for folder in ("benches", "tests")]

from servers import target_directory
from servers.references import REDIS_8, VALKEY_9

from survey import report, rows
from survey.run import Survey
from survey.table import SCALE_MIN, Scale, Sections
from survey.testbed import Binaries, System


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pattern", nargs="?", default="", help="a regular expression for the names of rows")
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    parser.add_argument("--seed", type=int, default=1, help="of the random data")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the large sizes")
    parser.add_argument("--list", action="store_true", help="print the names of the rows, and measure nothing")
    options = parser.parse_args()
    if not SCALE_MIN <= options.scale < float("inf"):
        parser.error(f"--scale must be a number of at least {SCALE_MIN}")
    try:
        options.pattern = re.compile(options.pattern)
    except re.error as error:
        parser.error(f"the pattern is no regular expression: {error}")
    return options


def find_binaries(server: Path) -> Binaries:
    doctor = Path(os.environ.get("HOLDFAST_DOCTOR") or server.with_name("holdfast-doctor"))
    if not server.is_file():
        sys.exit(f"{server} is missing: build it, or name another with --server")
    peers = {System.REDIS: Path(REDIS_8.binary()), System.VALKEY: Path(VALKEY_9.binary())}
    return Binaries({System.HOLDFAST: server.absolute(), **peers}, doctor.absolute())


def main() -> int:
    options = parse_options()

    def sections() -> Sections:
        return rows.matching(options.pattern, Scale(options.scale))

    names = dict.fromkeys(section.name_of(row) for section in sections() for row in section.rows)
    if not names:
        sys.exit(f"no row matches {options.pattern.pattern}")
    if options.list:
        print(*names, sep="\n")
        return 0
    # Unlike the signal, an exit ends the servers.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    survey = Survey(find_binaries(options.server), options.seed)
    print(report.LEGEND)
    outcomes = []
    for outcome in survey.measure(sections()):
        print(report.line(outcome), flush=True)
        outcomes.append(outcome)
    print(*report.summary(outcomes), sep="\n")
    return 1 if report.failures(outcomes) else 0


if __name__ == "__main__":
    sys.exit(main())
