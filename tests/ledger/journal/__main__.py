"""Checks journal archives, in a directory and on a real S3 server on loopback.

    python3 tests/journal [--server PATH] [--only TEXT] [--long | --mutants]

Needs SeaweedFS (`weed`), age, zstd, openssl and redis-py. HOLDFAST_DOCTOR names the doctor; without it, one is built.
"""

import argparse
import shutil
import sys
import time
from functools import partial
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[1:1] = [str(TESTS), str(TESTS / "backup")]

import damage
import lifecycle
import losses
import mutants
import owners
import races
import transfers
from archives import Archive, Place
from scene import Scene
from seaweedfs import SeaweedFS
from servers import doctor_program, target_directory, temporary_directory


def plan(options):
    """Each check with its place. CI skips the slow ones and uses one place for a check. The long run uses all."""
    anywhere = lifecycle.CHECKS + damage.CHECKS + losses.CHECKS + owners.CHECKS + transfers.CHECKS
    if options.long:
        anywhere = [(check, place) for check, _ in anywhere for place in Place]
    planned = [(check, Place.S3) for check in races.CHECKS + losses.S3_CHECKS + owners.S3_CHECKS]
    planned += [(check, Place.DIRECTORY) for check in owners.DIRECTORY_CHECKS] + anywhere
    if not options.long:
        planned = [(check, place) for check, place in planned if check not in losses.SLOW_CHECKS + owners.SLOW_CHECKS]
    return [(check, place) for check, place in planned if options.only in f"{check.__name__} {place.value}"]


def run(options, s3, directory, doctor, check, place):
    began = time.monotonic()
    scene = Scene(directory / f"check-{len(list(directory.iterdir()))}", s3, options.server.resolve(), doctor)
    try:
        remark = check(Archive(scene, place, is_long=options.long))
    finally:
        scene.close()
    shutil.rmtree(scene.directory / "node", ignore_errors=True)
    print(f"ok     {check.__name__} {place.value} ({time.monotonic() - began:.1f} s)", remark or "", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    parser.add_argument("--only", default="", help="run only the checks whose name contains this text")
    parser.add_argument("--long", action="store_true", help="the slow checks too, with more data and more faults, in each kind of store")
    parser.add_argument("--mutants", action="store_true", help="build doctors with a bug, which the checks must find")
    options = parser.parse_args()
    if not (planned := plan(options)):
        parser.error(f"no check has {options.only!r} in its name")
    directory = temporary_directory("journal")
    print(f"a failure keeps its files in {directory}", flush=True)
    s3 = SeaweedFS(directory / "s3")
    try:
        s3.wait_until_ready()
        if options.mutants:
            mutants.convict_all(partial(run, options, s3, directory))
        else:
            doctor = doctor_program()
            for check, place in planned:
                run(options, s3, directory, doctor, check, place)
    finally:
        s3.kill()
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
