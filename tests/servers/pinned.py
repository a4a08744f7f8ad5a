"""Installs pinned packages below the target directory, where later runs find them again."""

import hashlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from .locks import locked
from .network import online
from .process import target_directory

_LISTS = ("requirements.txt", "package.json", "package-lock.json")
_INSTALL_SECONDS_MAX = 600
_NPM_INSTALL = ["npm", "ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]


def install_pinned(name: str, folder: Path) -> Path:
    """Returns a directory with the packages that `folder` lists: PyPI's in `python`, and any of npm in `node_modules`."""
    lists = [folder / file for file in _LISTS if (folder / file).exists()]
    digest = hashlib.sha256(sys.version.encode() + b"".join(path.read_bytes() for path in lists))
    place = target_directory().resolve() / "proof" / f"{name}-packages-{digest.hexdigest()[:12]}"
    with locked(f"{name}-packages"), online():
        if not (place / "complete").exists():
            _install(lists, place)
    return place


def fill_npm_cache(folder: Path) -> None:
    """For a suite that installs the packages of `folder` itself, but cannot download."""
    with tempfile.TemporaryDirectory() as scratch, online():
        for name in ("package.json", "package-lock.json"):
            shutil.copy(folder / name, scratch)
        subprocess.run(_NPM_INSTALL, cwd=scratch, check=True, timeout=_INSTALL_SECONDS_MAX)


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
        commands.append(_NPM_INSTALL)
    for command in commands:
        subprocess.run(command, cwd=place, check=True, timeout=_INSTALL_SECONDS_MAX)
    (place / "complete").touch()
