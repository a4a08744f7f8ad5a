"""What Redis's suite cannot ask of a server that it did not start, in our own words.

    python3 tests/compat/skipped                                   against target/release/holdfast
    python3 tests/compat/skipped --server /usr/bin/redis-server    all of it holds for Redis too, but for what
                                                                   Redis does not promise, which it skips

Covers the units acl, acl-v2, auth, client-eviction, info, limits, maxmemory, networking, obuf-limits,
tracking, wait and shutdown, MIGRATE, TLS, what Redis 7.2 added, renamed commands, and a redis-server that
follows or is followed. Exit status 0 if
all is as on Redis, 1 if not.
"""

import argparse
import pathlib
import sys
import time
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

import access  # noqa: E402
import caching  # noqa: E402
import counters  # noqa: E402
import crowds  # noqa: E402
import evictions  # noqa: E402
import later  # noqa: E402
import leaders  # noqa: E402
import limits  # noqa: E402
import migrations  # noqa: E402
import primaries  # noqa: E402
import renames  # noqa: E402
import replicas  # noqa: E402
import running  # noqa: E402
import secured  # noqa: E402
import users  # noqa: E402
from place import Place  # noqa: E402
from servers import flavour_of, target_directory  # noqa: E402


def main():
    """Parses the command line and runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to start")
    parser.add_argument("--only", default="", help="tests whose name contains this")
    options = parser.parse_args()
    place = Place(flavour_of(options.server))
    failed = 0
    families = (access, caching, counters, crowds, evictions, later, leaders, limits, migrations, primaries, renames, replicas, running, secured, users)
    for test in [test for family in families for test in family.TESTS]:
        if options.only not in test.__name__:
            continue
        began = time.monotonic()
        try:
            test(place)
            outcome = "ok"
        except Exception:
            failed += 1
            outcome = "FAILED\n" + traceback.format_exc()
        print(f"{test.__name__:30} {time.monotonic() - began:5.2f} s  {outcome}", flush=True)
    print(f"{failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
