"""A network namespace for each test file, so that files can run side by side on the same ports. Needs root."""

import contextlib
import ctypes
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

_CLONE_NEWNET = 0x40000000
_OWN = "/proc/thread-self/ns/net"
_LINKS = """
link set lo up
# An address that is not a loopback one, for the test of protected mode. The link leads nowhere.
link add own type veth peer name nowhere
address add 192.0.2.2/24 dev own
link set own up
link set nowhere up
"""
_libc = ctypes.CDLL(None, use_errno=True)
_original = os.open(_OWN, os.O_RDONLY)


@contextlib.contextmanager
def private() -> Iterator[None]:
    """Runs the body, and the threads and processes that it starts, in a new namespace. Kills those that are left."""
    with _returning():
        _check(_libc.unshare(_CLONE_NEWNET))
        subprocess.run(["ip", "-batch", "-"], input=_LINKS, text=True, check=True)
        namespace = os.readlink(_OWN)
        try:
            yield
        finally:
            for process in Path("/proc").glob("[0-9]*"):
                with contextlib.suppress(OSError):
                    if int(process.name) != os.getpid() and os.readlink(process / "ns/net") == namespace:
                        os.kill(int(process.name), signal.SIGKILL)


@contextlib.contextmanager
def online() -> Iterator[None]:
    """Runs the body on the network on which this process has started, for downloads."""
    with _returning():
        _enter(_original)
        yield


class LastingNetwork:
    """A namespace for a server that several test files use. Without root, it is the machine's network."""

    def __init__(self) -> None:
        with private() if os.geteuid() == 0 else contextlib.nullcontext():
            self._namespace = os.open(_OWN, os.O_RDONLY)

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Runs the body here. The threads and processes that it starts stay here."""
        with _returning():
            _enter(self._namespace)
            yield


@contextlib.contextmanager
def _returning() -> Iterator[None]:
    with open(_OWN) as current:
        try:
            yield
        finally:
            _enter(current.fileno())


def _enter(namespace: int) -> None:
    if os.fstat(namespace).st_ino != os.stat(_OWN).st_ino:
        _check(_libc.setns(namespace, _CLONE_NEWNET))


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
