"""Where the benchmarks find the programs of the package holdfast-benches."""

import os
import subprocess
from pathlib import Path

from .process import repository_root, target_directory


def load_generator(name: str) -> str:
    """The program in the directory that HOLDFAST_GENERATORS names, or else one built now."""
    if directory := os.environ.get("HOLDFAST_GENERATORS"):
        return str(Path(directory, name).resolve(strict=True))
    subprocess.run(["cargo", "build", "-q", "--release", "-p", "holdfast-benches"], cwd=repository_root(), check=True)
    return str(target_directory() / "release" / name)
