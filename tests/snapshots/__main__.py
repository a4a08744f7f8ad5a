"""Snapshots of a real server: what they hold, who can read them, and what damage does.

    python3 tests/snapshots                         all, against target/release/holdfast
    python3 tests/snapshots --only damage
    python3 tests/snapshots --only endless --minutes 60
    python3 tests/snapshots --only large

- equal      each snapshot with the log behind it gives the same data as the log alone
- redis      redis-check-rdb passes each one, and redis-server holds the same contents
- bounded    the log stays small while more is written than it may hold
- imported   what redis-server wrote, as RDB, AOF and with a torn tail, is imported whole or refused
- exported   what HOLDFAST EXPORT and --export write, redis-server loads; what it cannot hold is named
- brought    HOLDFAST IMPORT takes what redis-server wrote into a node that serves meanwhile
- renewed    keys that had a new deadline behind the old one are imported, overdue ones are not
- replayed   an import and the doctor give the same data for relative TTLs, generated ids and scripts
- skipped    what is of a module that is not here ends an import, or is left out where that is wished
- archived   files of the log that it lets go of are kept
- restored   holdfast-doctor rebuilds the states that were, from snapshots, the archive and the log; also with change streams
- spoiled    a snapshot in which a byte changes before it is read back is refused, and the log kept
- lossy      --accept-data-loss goes on with what is before the damage, or with the newest snapshot
- forged     RESTORE of 10,000 mutated payloads harms nothing
- full       used files of the log make way for snapshots; on a full disk writes are refused, and only they
- damage     a damaged newest snapshot is passed over; a log that lacks its snapshot is refused

Only when named, as they measure or fetch a server:

- endless    writes at full speed for --minutes: the log's disk use is bounded, memory flat
- later      redis-server 8, fetched from Debian's next release, loads exports for 7.4 and 8; what it saves is imported
- large      the longest turn while a snapshot walks over values of a million members that are written

Exit status: 0 if all holds, 1 if not, 2 if a tool is missing.
"""

import argparse
import pathlib
import random
import shutil
import sys
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

import change_streams  # noqa: E402
import checks  # noqa: E402
import full  # noqa: E402
import later  # noqa: E402
import proofs  # noqa: E402
import search_indexes  # noqa: E402
import replay  # noqa: E402
import ways  # noqa: E402
from servers import flavour_of, target_directory  # noqa: E402

CHECKS = [checks.equal, checks.redis_, checks.bounded, checks.damage, checks.imported, *ways.CHECKS, *proofs.CHECKS, full.full]
CHECKS.append(change_streams.restored_change_streams)
CHECKS.append(search_indexes.restored_search_indexes)
CHECKS.append(replay.replayed)


def main():
    """Parses the command line and runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to start")
    parser.add_argument("--only", default="", help="checks whose name contains this")
    parser.add_argument("--minutes", type=float, default=1.0, help="of the check `endless`")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    options = parser.parse_args()
    if missing := [tool for tool in ("redis-check-rdb", "redis-server") if not shutil.which(tool)]:
        print(f"!!! MISSING: {missing}", file=sys.stderr)
        return 2
    print(f"seed {options.seed}")
    flavour = flavour_of(options.server)
    failed = 0
    named = [check for check in (*proofs.LONG, later.later) if options.only == check.__name__]
    for check in named or CHECKS:
        if options.only not in check.__name__:
            continue
        try:
            extra = {"minutes": options.minutes} if check is proofs.endless else {}
            check(flavour, random.Random(options.seed), **extra)
            print(f"ok    {check.__name__}")
        except Exception:
            failed += 1
            print(f"FAIL  {check.__name__}")
            traceback.print_exc()
    return 1 if failed else 0


sys.exit(main())
