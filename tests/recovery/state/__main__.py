"""Takes every kind of replicated state other than keys through every path.

    python3 tests/state [--server PATH]

Needs libfaketime.
"""

import argparse
import pathlib
import sys
import unittest

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from case import Case
from conflicts import Conflicts
from paths import Paths
from servers import target_directory

__all__ = ["Conflicts", "Paths"]

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    options, rest = parser.parse_known_args()
    Case.binary = options.server
    unittest.main(argv=[sys.argv[0], *rest])
