"""What the checks share: running programs, waiting, and finding the packages."""

import subprocess
import time
import tomllib
from pathlib import Path

import redis

ROOT = Path(__file__).resolve().parents[2]
WORKSPACE = tomllib.loads((ROOT / "Cargo.toml").read_text())
VERSION = WORKSPACE["workspace"]["package"]["version"]
WAIT_SECONDS_MAX = 60


def run(*command, **options):
    """Runs a command that must succeed, and returns its standard output."""
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def eventually(what, attempt):
    """Repeats `attempt` until it returns something true, and returns that. A node's errors count as "not yet"."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while True:
        try:
            if last := attempt():
                return last
        except (redis.RedisError, OSError) as error:
            last = error
        assert time.monotonic() < deadline, f"waited in vain until {what}: {last!r}"
        time.sleep(0.1)


def package_in(directory, suffix):
    found = list(directory.glob(f"holdfast[-_]{VERSION}[-_]*{suffix}"))
    assert len(found) == 1, f"{directory} should hold one {suffix} file; run `cargo xtask package`"
    return found[0]


def await_backup(doctor: Path, backup: Path, key: str, *options: str | Path) -> None:
    """Waits until a backup has a SET of the key."""
    command = [doctor, "history", backup, key, *options]
    eventually(f"the backup has {key}", lambda: b" SET " in subprocess.run(command, capture_output=True, check=False).stdout)


def child_of(pid):
    """The id of a process's only child."""

    def find():
        for stat in Path("/proc").glob("[0-9]*/stat"):
            if stat.read_text().rpartition(")")[2].split()[1] == str(pid):
                return int(stat.parent.name)
        return None

    return eventually(f"process {pid} has a child", find)
