"""Change streams on real clusters: the manual's recipes, and sessions that expire during failovers and slot moves.

    python3 tests/changes                                      as CI runs it
    python3 tests/changes --only expiry --sessions 100000      the long check
    python3 tests/changes --mutant expiry-in-frozen-range      a build with the feature `mutants` must fail the expiry check

The recipes need PostgreSQL, and pip for their pinned clients.
"""

import argparse
import os
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))

import expiry
from servers import target_directory
from servers.pinned import install_pinned

_MUTANT_RUNS_MAX = 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--only", choices=("recipes", "expiry"))
    parser.add_argument("--sessions", type=int, default=2500, help="at least this many expire")
    parser.add_argument("--mutant", help="a name in wal/src/mutants.rs")
    options = parser.parse_args()
    if options.mutant:
        convict(options.server, options.mutant, options.sessions)
        return
    if options.only != "expiry":
        check_recipes(options.server)
    if options.only != "recipes" and (wrong := expiry.findings(options.server, options.sessions)):
        sys.exit("\n".join(wrong[:10]))


def check_recipes(server: str) -> None:
    packages = install_pinned("changes", Path(__file__).parent) / "python"
    sys.path.insert(1, str(packages))
    import recipes  # It needs these packages.

    recipes.check(server, packages)


def convict(server: str, mutant: str, sessions_count: int) -> None:
    if b"HOLDFAST_MUTANT" not in Path(server).read_bytes():
        sys.exit(f"{server} was not built with --features mutants")
    os.environ["HOLDFAST_MUTANT"] = mutant
    for number in range(1, _MUTANT_RUNS_MAX + 1):
        if wrong := expiry.findings(server, sessions_count):
            print(f"mutant {mutant}: convicted in run {number}: {wrong[0]}")
            return
    sys.exit(f"mutant {mutant}: NOT CONVICTED in {_MUTANT_RUNS_MAX} runs")


if __name__ == "__main__":
    main()
