"""Builds the released server from git history."""

import os
import subprocess
import sys

from servers import repository_root, target_directory

RELEASE = "e011891"


def build_released():
    """Returns the path of a debug build. It is kept below the target directory for later runs."""
    source = (target_directory() / f"release-{RELEASE}").resolve()
    archive = subprocess.run(["git", "archive", RELEASE], cwd=repository_root(), capture_output=True, check=False)
    if archive.returncode != 0:
        sys.exit(f"cannot read commit {RELEASE}: run `git fetch --unshallow`, or give --old\n{archive.stderr.decode()}")
    source.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
    environment = {**os.environ, "CARGO_TARGET_DIR": str(source / "target"), "CARGO_PROFILE_DEV_DEBUG": "0"}
    subprocess.run(["cargo", "build", "--locked", "-p", "holdfast"], cwd=source, env=environment, check=True)
    return source / "target" / "debug" / "holdfast"
