"""The pinned client libraries."""

import pathlib

from servers.pinned import install_pinned

PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"


def install():
    """Returns a directory with the Python packages in `python` and the npm packages in `node_modules`."""
    return install_pinned("failover", PROGRAMS)
