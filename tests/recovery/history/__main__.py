"""Point-in-time restore from the history of three running nodes.

    python3 tests/history                   all parts, in under a minute
    python3 tests/history --part moments    100 random moments equal a live replay, across faults
    python3 tests/history --part flushall   at default settings, one command undoes a FLUSHALL
    python3 tests/history --part clock      times mean wall time after a step of the system clock
    python3 tests/history --part expiry     so do expiry times, in replicas, files and restores

A failure prints its seed. The seed fixes the writes and the moments, but not the timing of the faults.

Exit status: 0 all is well, 1 a check failed.
"""

import argparse
import pathlib
import random
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(1, str(TESTS))

import clock_steps
import expiry_times
import flushall
import moments
from doctor import Doctor
from servers import doctor_program, target_directory

PARTS = {"moments": moments.run, "flushall": flushall.run, "clock": clock_steps.run, "expiry": expiry_times.run}


def main() -> None:
    """Runs the parts that were asked for."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--part", choices=list(PARTS))
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    options = parser.parse_args()
    doctor = Doctor(doctor_program())
    print(f"seed {options.seed}", flush=True)
    for name, run in PARTS.items():
        if options.part in (None, name):
            began = time.monotonic()
            outcome = run(options.server, doctor, options.seed)
            print(f"{name}: {outcome} ({time.monotonic() - began:.0f} s)", flush=True)


if __name__ == "__main__":
    main()
