"""Imports from a folder that is no package of `tests`.

The suites of release 0.1.0 import their files by bare names, which clash (`cluster`, `link`, `models`). A pinned
redis-py has the name of the installed one.
"""

import contextlib
import pkgutil
import sys
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

from .process import repository_root

_loaded: dict[Path, dict] = {}


@contextlib.contextmanager
def importing_from(folder: str | Path) -> Iterator[None]:
    """In the body, imports look first in this folder, which is absolute or below `tests`."""
    folder = repository_root() / "tests" / folder
    names = {module.name for module in pkgutil.iter_modules([str(folder)])} - {"__main__"}
    assert names, f"{folder} has no modules"

    def take_modules() -> dict:
        return {name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] in names}

    hidden = take_modules()
    sys.modules.update(_loaded.get(folder, {}))
    try:
        with mock.patch.object(sys, "path", [str(folder), *sys.path]):
            yield
    finally:
        _loaded[folder] = take_modules()
        sys.modules.update(hidden)
