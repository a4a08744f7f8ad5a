"""Runs the end-to-end suites side by side, each in a network namespace of its own. Needs root.

    python3 tests/suites                     the suites of CI
    python3 tests/suites --long              the long checks; `cargo xtask long` builds the binaries and calls this
    python3 tests/suites --only tcl faults   the suites with one of these in their names
    python3 tests/suites --list

Each suite runs once. Exit status: 0 if all passed, 1 if one failed, 2 if they could not be started.
"""

import argparse
import os
import shlex
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import catalog
import downloads
from scheduler import Outcome, run_all
from servers import doctor_program, target_directory

_REPEATED_CHARACTERS_MAX = 10_000


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", type=Path, help="by default the release build, and with --long the dist build")
    parser.add_argument("--long", action="store_true")
    parser.add_argument("--only", nargs="+", default=[], metavar="TEXT")
    parser.add_argument("--list", action="store_true", help="print the commands, and run nothing")
    parser.add_argument("--cores", type=float, default=len(os.sched_getaffinity(0)), help="0 runs one suite at a time")
    options = parser.parse_args()

    profile = "dist" if options.long else "release"
    server = (options.server or target_directory() / profile / "holdfast").resolve()
    suites = catalog.long_checks(server) if options.long else catalog.ci(server)
    for text in options.only:
        if not any(text in suite.name for suite in suites):
            parser.error(f"no suite has {text!r} in its name; see --list")
    suites = [suite for suite in suites if not options.only or any(text in suite.name for text in options.only)]
    if options.list:
        print(*(f"{suite.name}: {suite.command}" for suite in suites), sep="\n")
        return 0
    if os.geteuid() != 0:
        parser.error("network namespaces need root; --list prints each suite's own command")
    if not server.is_file():
        parser.error(f"{shlex.quote(str(server))} does not exist: run cargo build --profile {profile}")

    try:
        os.environ["HOLDFAST_DOCTOR"] = str(doctor_program())
        downloads.fetch_all()
    except (OSError, RuntimeError, subprocess.SubprocessError) as error:
        print(f"cannot prepare the suites: {error}", file=sys.stderr)
        return 2
    return summarize(run_all(suites, options.cores))


def summarize(outcomes: list[Outcome]) -> int:
    """Prints the time of each suite and why any failed, and returns the exit status."""
    print(f"\n{'suite':44} {'result':8} {'time':>7} {'CPU':>7}")
    for outcome in outcomes:
        result = "FAILED" if outcome.status else "passed"
        print(f"{outcome.suite.name:44} {result:8} {outcome.seconds:5.0f} s {outcome.cpu_seconds:5.0f} s")
    failed = [outcome for outcome in outcomes if outcome.status]
    # A CI service may keep only the end of the output.
    for outcome in failed:
        end = outcome.output[-_REPEATED_CHARACTERS_MAX // len(failed) :]
        print(f"\n== {outcome.suite.name} FAILED; its output ends with:\n{end}")
    print(f"{len(outcomes) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
