"""Installs the pinned client libraries below the target directory, where later runs find them again."""

import hashlib
import pathlib
import shutil
import subprocess
import sys

from servers import target_directory

PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"
_LISTS = ("requirements.txt", "package.json", "package-lock.json")
_INSTALL_SECONDS_MAX = 300


def install():
    """Returns a directory with the Python packages in `python` and the npm packages in `node_modules`."""
    digest = hashlib.sha256(sys.version.encode() + b"".join((PROGRAMS / name).read_bytes() for name in _LISTS))
    place = target_directory() / "proof" / f"failover-packages-{digest.hexdigest()[:12]}"
    if (place / "complete").exists():
        return place
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    for name in _LISTS:
        shutil.copy(PROGRAMS / name, place)
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--no-deps"]
    npm = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
    for command in ([*pip, "--target", "python", "--requirement", "requirements.txt"], npm):
        subprocess.run(command, cwd=place, check=True, timeout=_INSTALL_SECONDS_MAX)
    (place / "complete").touch()
    return place
