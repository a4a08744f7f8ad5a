"""Compares the public Rust API with that of each release, and fails on a break.

    python3 tests/api [--release VERSION]

It needs the git history. `accepted.toml` lists the differences that are accepted, with their reasons.
"""

import argparse
import fnmatch
import sys
import tomllib
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import selftest
from compare import differences
from rustdoc import Api, document, document_release
from servers import repository_root, target_directory
from servers.releases import COMMITS


def report(version, found, accepted):
    """Prints the differences from one release. Returns whether they are exactly the accepted ones."""
    print(f"== release {version}")
    breaks, stale = set(found), []
    for group in (group for group in accepted if version in group["releases"]):
        print(f"accepted: {' '.join(group['reason'].split())}")
        for pattern in group["differences"]:
            matches = sorted(line for line in found if fnmatch.fnmatchcase(line, pattern.replace("[", "[[]")))
            print(*(f"    {line}\n" for line in matches), sep="", end="")
            breaks -= set(matches)
            stale += [] if matches else [pattern]
    for line in sorted(breaks):
        print(f"BREAK {line}{found[line]}")
    for pattern in stale:
        print(f"STALE {pattern} is in accepted.toml, but is no difference")
    print(f"{len(breaks)} breaks, {len(found) - len(breaks)} accepted differences")
    return not breaks and not stale


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", choices=COMMITS, action="append", help="by default, all")
    versions = parser.parse_args().release or COMMITS
    accepted = tomllib.loads(Path(__file__).with_name("accepted.toml").read_text())["accepted"]
    folder = (target_directory() / "api").resolve()
    selftest.check(folder / "selftest")
    current = Api(document(repository_root(), folder / "current"))
    released = {version: Api(document_release(version, folder)) for version in versions}
    passed = [report(version, differences(api, current), accepted) for version, api in released.items()]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
