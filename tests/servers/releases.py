"""The sources and the server of each release, from git history."""

import os
import subprocess
import sys

from .process import repository_root, target_directory

COMMITS = {
    "0.1.0": "e011891",
    "0.2.0": "c57d54e",
    "0.3.0": "b5aafbb",
    "0.4.0": "a5bc9ec",
    "0.5.0": "cc286fa",
    "0.6.0": "a4f3c5b",
    "0.7.0": "31b327b",
    "0.8.0": "6e199ed",
}


def unpack_release(version, folder):
    """Writes the sources into `folder`, with the current time as theirs."""
    commit = COMMITS[version]
    archive = subprocess.run(["git", "archive", commit], cwd=repository_root(), capture_output=True, check=False)
    if archive.returncode != 0:
        sys.exit(f"cannot read commit {commit}: run `git fetch --unshallow`\n{archive.stderr.decode()}")
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "--touch", "-C", folder], input=archive.stdout, check=True)


def build_release(version):
    """Returns the path of a debug build. It is kept below the target directory for later runs."""
    source = (target_directory() / f"release-{COMMITS[version]}").resolve()
    server = source / "target" / "debug" / "holdfast"
    if not server.exists():
        unpack_release(version, source)
        environment = {**os.environ, "CARGO_TARGET_DIR": str(source / "target"), "CARGO_PROFILE_DEV_DEBUG": "0"}
        # A newer compiler finds more under the lints that a release denies.
        environment["RUSTFLAGS"] = "--cap-lints=allow"
        subprocess.run(["cargo", "build", "--locked", "-p", "holdfast"], cwd=source, env=environment, check=True)
    return server
