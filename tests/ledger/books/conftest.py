import os

import pytest
from cluster.workers.packages import install
from servers.imports import importing_from
from servers.shards import Deployment

from .scene import Books


@pytest.fixture(scope="module")
def shared_books(server, doctor):
    with (
        importing_from(install() / "python"),
        Deployment(server, 2, options=("--wal-segment-bytes", "4mb")) as deployment,
        pytest.MonkeyPatch.context() as patch,
    ):
        programs = deployment.groups[0].directory / "bin"
        programs.mkdir()
        (programs / "holdfast-doctor").symlink_to(doctor)
        patch.setenv("PATH", str(programs), prepend=os.pathsep)
        deployment.add(deployment.groups[1:])
        books = Books(deployment)
        # An audit needs an archive.
        books.trim(books.bank())
        yield books


@pytest.fixture
def books(shared_books):
    """Starts the nodes that an earlier test has killed."""
    if not all(node.alive() for node in shared_books.deployment.nodes):
        shared_books.restart()
    return shared_books
