"""Reads `tests/fixtures`, in which files named `*.zst` are compressed. Needs the `zstd` program."""

import json
import subprocess
from pathlib import Path

from servers import repository_root

ROOT = repository_root() / "tests" / "fixtures"


def json_lines(name: str) -> list:
    """A file with one JSON value on each line; there is at least one."""
    lines = _read(ROOT / name).splitlines()
    assert lines, f"{name} is empty"
    return [json.loads(line) for line in lines]


def unpack(folder: str, target: Path) -> None:
    """Decompresses a folder into `target`."""
    target.mkdir(parents=True, exist_ok=True)
    for source in (ROOT / folder).iterdir():
        if source.is_dir():
            unpack(f"{folder}/{source.name}", target / source.name)
        else:
            (target / source.name.removesuffix(".zst")).write_bytes(_read(source))


def _read(path: Path) -> bytes:
    if path.suffix != ".zst":
        return path.read_bytes()
    return subprocess.run(["zstd", "--decompress", "--stdout", path], capture_output=True, check=True).stdout
