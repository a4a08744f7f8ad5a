"""Locks among the test processes that share a target directory."""

import contextlib
import fcntl
from collections.abc import Iterator

from .process import target_directory


@contextlib.contextmanager
def locked(name: str, kind: int = fcntl.LOCK_EX) -> Iterator[None]:
    path = target_directory() / "proof" / f"{name}.lock"
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as file:
        fcntl.flock(file, kind)
        try:
            yield
        finally:
            # Closing would not release it while a forked child has the file open.
            fcntl.flock(file, fcntl.LOCK_UN)
