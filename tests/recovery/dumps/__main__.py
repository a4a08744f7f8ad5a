"""Files in real servers: repairs scored by element, and every length boundary in both directions.

    python3 tests/dumps [--server PATH] [--megabytes N] [--trials N] [--seed N] [Repairs | Rates | Lengths | Starts]

Rates runs only if it is named. Needs redis-py, Redis 7.0 and 8.8, and Valkey 9.1.
"""

import argparse
import pathlib
import sys
import unittest

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from case import Case
from lengths import Lengths
from rates import Rates
from repairs import Repairs
from servers import doctor_program, target_directory
from starts import Starts

__all__ = ["Lengths", "Rates", "Repairs", "Starts"]

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--megabytes", type=float, default=1, help="size of the dumps to repair")
    parser.add_argument("--trials", type=int, default=0, help="score this many random pages of each server's dump")
    parser.add_argument("--seed", type=int, default=1)
    Case.options, rest = parser.parse_known_args()
    Case.doctor_binary = doctor_program()
    unittest.main(defaultTest=["Lengths", "Repairs", "Starts"], argv=[sys.argv[0], *rest])
