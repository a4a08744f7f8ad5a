"""The fixtures of the tests of `holdfast-doctor migrate`."""

import pytest
from servers.group import STABLE, Node
from servers.references import REDIS_8

from .deployments import Sources
from .migrating import Move


@pytest.fixture
def reference():
    return REDIS_8


@pytest.fixture
def sources(reference, stack):
    return Sources(reference, stack)


@pytest.fixture
def start_move(server, doctor, files, sources, stack, start_group):
    def start(kind, size=1, number=0):
        options = ("--replica-priority", "0", *STABLE)
        nodes = start_group(*options).nodes if size > 1 else [stack.enter_context(Node(server, number, options=options))]
        return Move(doctor, files, sources, kind, nodes)

    return start
