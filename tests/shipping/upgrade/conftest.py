"""The tests of this folder run the last release beside this version. It is built from git history into the target directory."""

import shutil

import pytest
from servers import temporary_directory
from servers.network import online
from servers.releases import COMMITS, build_release

from .members import IDS, Cluster


@pytest.fixture(scope="module")
def old():
    """The server of the last release."""
    with online():
        return build_release(list(COMMITS)[-1])


@pytest.fixture(scope="module")
def old_level(old):
    return level_of(old)


@pytest.fixture(scope="module")
def new_level(server):
    """It equals that of the last release until a format changes."""
    return level_of(server)


def level_of(program):
    """The format level at which a program starts a cluster."""
    folder = temporary_directory("upgrade")
    with Cluster(folder) as cluster:
        cluster.start_all([program] * len(IDS))
        level = int(cluster.identity(1).split()[1])
    shutil.rmtree(folder)
    return level


@pytest.fixture
def cluster(files):
    """No node runs yet."""
    with Cluster(files) as cluster:
        yield cluster
