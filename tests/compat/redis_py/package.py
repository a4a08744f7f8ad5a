"""Fetches the source package of redis-py, which holds its tests."""

import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tarfile

from servers import target_directory

REQUIREMENTS = pathlib.Path(__file__).resolve().with_name("requirements.txt")
VERSION = re.search(r"^redis.*==(.*)$", REQUIREMENTS.read_text(), re.MULTILINE)[1]


class Missing(RuntimeError):
    """The package or a tool is not there."""


def fetch():
    """The unpacked source package, with a virtual environment in it that has the package and pytest."""
        # pytest deselects nothing if its root is given through a symbolic link.
    base = (target_directory() / "redis-py").resolve()
    place = base / f"redis-{VERSION}"
    installed = place / "installed.txt"
    if installed.exists() and installed.read_text() == REQUIREMENTS.read_text():
        return place
    shutil.rmtree(place, ignore_errors=True)
    pip = [place / "venv/bin/python", "-m", "pip", "-q", "--disable-pip-version-check"]
    for command in (
        [sys.executable, "-m", "venv", place / "venv"],
        [*pip, "install", "-r", REQUIREMENTS],
        [*pip, "download", "--no-deps", "--no-binary", "redis", "-d", base, f"redis=={VERSION}"],
    ):
        if subprocess.run(command, check=False, timeout=600).returncode != 0:
            raise Missing(f"redis-py {VERSION} cannot be had from PyPI: {shlex.join(map(str, command))}")
    with tarfile.open(base / f"redis-{VERSION}.tar.gz") as package:
        package.extractall(base, filter="data")
    shutil.copy(REQUIREMENTS, installed)
    return place
