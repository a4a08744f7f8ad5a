"""Where the suites find the reference servers that are newer than Debian's: Redis 8.8 and Valkey 9.1.

Each is looked for in an environment variable, and then below the target directory, where
`python3 tests/servers/references.py` installs it from conda-forge. A missing server is an error.
"""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

if __package__:
    from .process import target_directory
else:
    from process import target_directory


@dataclass(frozen=True)
class Reference:
    """One release of a reference server."""

    program: str
    version: str
    variable: str

    def prefix(self) -> Path:
        """The conda environment that `install` creates."""
        return target_directory() / f"{self.program}-{self.version}"

    def path(self) -> Path:
        """Where the program is expected."""
        return Path(os.environ.get(self.variable) or self.prefix() / "bin" / self.program)

    def binary(self) -> str:
        """The program. Raises `RuntimeError` if it is missing or is another release."""
        path = self.path()
        if not path.is_file():
            raise RuntimeError(
                f"{self.program} {self.version} is not at {path}: run python3 tests/servers/references.py,"
                f" which needs micromamba, or set {self.variable} to the program"
            )
        banner = subprocess.run([path, "--version"], check=True, capture_output=True, text=True).stdout
        if not any(f" {label}{self.version}." in banner for label in ("v=", "version ")):
            raise RuntimeError(f"{path} is not {self.program} {self.version}: {banner.strip()}")
        return str(path)

    def install(self) -> None:
        """Installs the server from conda-forge, unless it is there already."""
        if self.path().is_file() or os.environ.get(self.variable):
            return
        channel = ["--override-channels", "--channel", "conda-forge"]
        package = f"{self.program}={self.version}.0"
        subprocess.run(
            ["micromamba", "create", "--quiet", "--yes", "--prefix", self.prefix(), *channel, package], check=True
        )


REDIS_8 = Reference("redis-server", "8.8", "HOLDFAST_REDIS_8")
VALKEY_9 = Reference("valkey-server", "9.1", "HOLDFAST_VALKEY_9")

if __name__ == "__main__":
    for reference in (REDIS_8, VALKEY_9):
        reference.install()
        print(reference.binary())
