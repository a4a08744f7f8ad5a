"""The programs beside the manual."""

import runpy
from types import SimpleNamespace

from .process import repository_root


def program(name):
    """Loads one. An import would leave its bytecode in `docs`, which is packaged whole."""
    return SimpleNamespace(**runpy.run_path(str(repository_root() / "docs" / name)))
