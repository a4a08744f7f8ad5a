"""Checks search indexes with other projects' libraries, and against replies of Redis Stack.

    python3 tests/search                        the libraries on three nodes; needs pip, Node and npm
    python3 tests/search --upstream             the test suites of Redis OM and RedisVL
    python3 tests/search --recorded CHECKOUT    the replies in a checkout of github.com/valkey-io/valkey-search

`python3 tests/compat/redis_py --only search` runs the search tests of redis-py.
"""

import argparse
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from servers import target_directory

from search import libraries, recorded, upstream


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--upstream", action="store_true")
    mode.add_argument("--recorded", type=Path, metavar="CHECKOUT")
    options = parser.parse_args()
    if options.recorded:
        recorded.check(options.server, options.recorded)
    elif options.upstream:
        upstream.check(options.server)
    else:
        libraries.check(options.server)


if __name__ == "__main__":
    main()
