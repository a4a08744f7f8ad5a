"""A network namespace for a server that several test files use. Without root, it is the machine's network."""

import contextlib
import os
from collections.abc import Iterator

from . import network


class LastingNetwork:
    def __init__(self) -> None:
        with network.private() if os.geteuid() == 0 else contextlib.nullcontext():
            self._namespace = os.open(network._OWN, os.O_RDONLY)

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Runs the body here. The threads and processes that it starts stay here."""
        with network._returning():
            network._enter(self._namespace)
            yield
