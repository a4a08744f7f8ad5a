"""Installs pinned packages below the target directory, where later runs find them again."""

import hashlib
import shutil
import subprocess
import sys
from pathlib import Path

from .locks import locked
from .network import online
from .process import target_directory

_LISTS = ("requirements.txt", "package.json", "package-lock.json")
_INSTALL_SECONDS_MAX = 600


def install_pinned(name: str, folder: Path) -> Path:
    """Returns a directory with the packages that `folder` lists: PyPI's in `python`, and any of npm in `node_modules`."""
    lists = [folder / file for file in _LISTS if (folder / file).exists()]
    digest = hashlib.sha256(sys.version.encode() + b"".join(path.read_bytes() for path in lists))
    place = target_directory().resolve() / "proof" / f"{name}-packages-{digest.hexdigest()[:12]}"
    with locked(f"{name}-packages"), online():
        if not (place / "complete").exists():
            _install(lists, place)
    return place


def _install(lists: list[Path], place: Path) -> None:
    shutil.rmtree(place, ignore_errors=True)
    place.mkdir(parents=True)
    for path in lists:
        shutil.copy(path, place)
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--root-user-action=ignore", "--no-deps"]
    commands = []
    if (place / "requirements.txt").exists():
        commands.append([*pip, "--target", "python", "--requirement", "requirements.txt"])
    if (place / "package.json").exists():
        commands.append(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"])
    for command in commands:
        subprocess.run(command, cwd=place, check=True, timeout=_INSTALL_SECONDS_MAX)
    (place / "complete").touch()
