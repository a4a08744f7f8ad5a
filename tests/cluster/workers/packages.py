"""The pinned client libraries."""

import os
import pathlib

from servers.pinned import install_pinned

PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"


def install():
    """Returns a directory with the Python packages in `python` and the npm packages in `node_modules`."""
    return install_pinned("failover", PROGRAMS)


def environment_with_packages(*folders):
    """The environment of a program that uses these packages, and the Python modules in `folders`."""
    packages = install()
    path = os.pathsep.join(map(str, (packages / "python", *folders)))
    return os.environ | {"PYTHONPATH": path, "NODE_PATH": str(packages / "node_modules")}
