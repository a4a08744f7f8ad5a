"""Checks backups against a real S3 server on loopback, and the loss of a whole cluster.

    python3 tests/backup [--server PATH] [--only TEXT] [--rounds N] [--encrypted]

Needs SeaweedFS (`weed`), age, zstd, openssl, libfaketime and redis-py. HOLDFAST_DOCTOR names the doctor; without it, one is built.
"""

import argparse
import shutil
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import encryption
import operations
import redis
import sharded
import takeover
from checks import CHECKS
from harness import Failure
from scene import Scene
from seaweedfs import SeaweedFS
from servers import doctor_program, target_directory, temporary_directory
from servers.polling import TimedOut

CHECKS_AT_ONCE = 2
LOG_BYTES_SHOWN = 1500


def attempt(check, scene):
    began = time.monotonic()
    try:
        remark = check(scene)
    except (Failure, TimedOut, OSError, redis.RedisError, subprocess.SubprocessError):
        print(f"FAILED {check.__name__}\n{traceback.format_exc()}", flush=True)
        for log in sorted(scene.directory.glob("*.log")):
            print(f"--- {log.name}\n{scene.log(log.name)[-LOG_BYTES_SHOWN:]}", flush=True)
        return False
    finally:
        scene.close()
    print(f"ok     {check.__name__} ({time.monotonic() - began:.1f} s)", remark or "", flush=True)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    parser.add_argument("--only", default="", help="run only the checks whose name contains this text")
    parser.add_argument("--rounds", type=int, default=1, help="run each check this many times")
    parser.add_argument("--encrypted", action="store_true", help="run the plain checks with a key, and the long ones")
    options = parser.parse_args()
    known = operations.CHECKS + sharded.CHECKS + takeover.CHECKS + CHECKS + (encryption.LONG_CHECKS if options.encrypted else encryption.CHECKS)
    checks = [check for check in known if options.only in check.__name__] * options.rounds
    if not checks:
        parser.error(f"no check has {options.only!r} in its name")
    server, doctor = options.server.resolve(), doctor_program()

    directory = temporary_directory("backup")
    s3 = SeaweedFS(directory / "s3")
    try:
        s3.wait_until_ready()
        scenes = [Scene(directory / f"check-{number}", s3, server, doctor) for number in range(len(checks))]
        if options.encrypted:
            for scene in scenes:
                scene.encrypt()
        with ThreadPoolExecutor(CHECKS_AT_ONCE) as pool:
            passed = list(pool.map(attempt, checks, scenes))
    finally:
        s3.kill()
        shutil.rmtree(directory)
    print(f"{sum(passed)} of {len(passed)} checks passed")
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
