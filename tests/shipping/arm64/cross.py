"""Builds both programs for ARM64 on an x86-64 machine, to run under `qemu-aarch64`."""

import os
import shlex
import shutil
import subprocess
from pathlib import Path

from servers import repository_root, target_directory

from ..manual.transcript import Programs

_TARGET = "aarch64-unknown-linux-gnu"
_COMPILER = "aarch64-linux-gnu-gcc"
_EMULATOR = ("qemu-aarch64", "-L", "/usr/aarch64-linux-gnu")
_NAMES = ("holdfast", "holdfast-doctor")


def build() -> Programs:
    """Returns scripts that start the programs in the emulator, under their own process ids."""
    for tool in (_COMPILER, _EMULATOR[0], "rustup"):
        assert shutil.which(tool), "install rustup, and Debian's qemu-user, gcc-aarch64-linux-gnu and libc6-dev-arm64-cross"
    directory = target_directory().resolve() / "arm64"
    subprocess.run(["rustup", "target", "add", _TARGET], cwd=repository_root(), check=True)
    environment = {**os.environ, "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER": _COMPILER}
    command = ["cargo", "build", "--locked", "--target", _TARGET, "--target-dir", directory]
    subprocess.run([*command, *(f"--package={name}" for name in _NAMES)], cwd=repository_root(), env=environment, check=True)
    return Programs(*(_script(directory / "bin" / name, directory / _TARGET / "debug" / name) for name in _NAMES))


def _script(path: Path, program: Path) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_text(f'#!/bin/sh\nexec {shlex.join([*_EMULATOR, str(program)])} "$@"\n')
    path.chmod(0o755)
    return path
