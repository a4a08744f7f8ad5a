"""Real users of heavy Lua on a real server: BullMQ's job queues, Redlock, redis-py's locks.

    python3 tests/compat/bullmq                                  all, against target/release/holdfast
    python3 tests/compat/bullmq --short                          a tenth of the jobs, for CI
    python3 tests/compat/bullmq --only storm
    python3 tests/compat/bullmq --server /usr/bin/redis-server   all of it holds for Redis, too

- life       BullMQ's jobs: process, priorities, retry with backoff, delay, schedulers, rate limits, flows,
             stalled jobs, moved by hand, doubles and cleaning
- storm      10,000 jobs while the node is killed five times: each is completed exactly once in BullMQ's own sets,
             and handlers run again only for jobs that were active at a kill
- redlock    npm's redlock over three single nodes: mutual exclusion under contention, one node killed
- redis_py   redis-py's lock and register_script

The npm packages of `package.json` are installed into a temporary folder, as `package-lock.json` says.
Exit status: 0 if all holds, 1 if not, 2 if node or npm is missing or cannot install.
"""

import argparse
import contextlib
import functools
import pathlib
import shutil
import subprocess
import sys
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

import python_locks  # noqa: E402
import redlock  # noqa: E402
import storm  # noqa: E402
from servers import Server, flavour_of, target_directory, temporary_directory  # noqa: E402

HERE = pathlib.Path(__file__).resolve().parent
LIFE_SECONDS_MAX = 120
INSTALL_SECONDS_MAX = 300
NODE_MAJOR_MIN = 18


def life(flavour, folder):
    """Runs BullMQ's life cycle on a fresh node."""
    with Server(flavour, extra=("--save", "")) as server:
        words = ["node", "life_cycle.js", str(server.port)]
        subprocess.run(words, cwd=folder, check=True, timeout=LIFE_SECONDS_MAX)


def missing():
    """What of node is not there, as a sentence; "" if all is."""
    for command in ("node", "npm"):
        if not shutil.which(command):
            return f"{command} is missing (install Node.js 26)"
    version = subprocess.run(["node", "--version"], capture_output=True, text=True, check=True).stdout.strip()
    if int(version.removeprefix("v").split(".")[0]) < NODE_MAJOR_MIN:
        return f"node {version} is too old: {NODE_MAJOR_MIN} is needed"
    return ""


@contextlib.contextmanager
def installed():
    """A folder with our programs and the npm packages that they use."""
    folder = temporary_directory("bullmq")
    try:
        for pattern in ("*.js", "package*.json"):
            for path in HERE.glob(pattern):
                shutil.copy(path, folder)
        words = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
        subprocess.run(words, cwd=folder, check=True, timeout=INSTALL_SECONDS_MAX)
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def run(options, folder):
    """Runs the parts that were asked for; returns how many failed."""
    jobs = 1_000 if options.short else 10_000
    parts = {
        "life": functools.partial(life, folder=folder),
        "storm": functools.partial(storm.storm, program_folder=folder, jobs=jobs),
        "redlock": functools.partial(redlock.redlock, program_folder=folder, seconds=5 if options.short else 20),
        "redis_py": python_locks.python_locks,
    }
    flavour = flavour_of(options.server)
    failed = 0
    for name, part in parts.items():
        if options.only not in name:
            continue
        try:
            part(flavour)
            print(f"ok    {name}", flush=True)
        except Exception:
            failed += 1
            print(f"FAIL  {name}", flush=True)
            traceback.print_exc()
    return failed


def main():
    """Parses the command line and runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to start")
    parser.add_argument("--only", default="", help="parts whose name contains this")
    parser.add_argument("--short", action="store_true", help="fewer jobs and seconds")
    options = parser.parse_args()
    if reason := missing():
        print(f"!!! NOTHING WAS PROVED: {reason}", file=sys.stderr)
        return 2
    with contextlib.ExitStack() as stack:
        try:
            folder = stack.enter_context(installed())
        except subprocess.SubprocessError as error:
            print(f"!!! NOTHING WAS PROVED: npm cannot install: {error}", file=sys.stderr)
            return 2
        return 1 if run(options, folder) else 0


sys.exit(main())
