"""Adapts redis-py's suite to one server. Loaded by pytest (`-p plugin`).

Nothing in the client is changed: it sees the version that the server reports.
"""

import os

import pytest
from confinement import confine


def pytest_configure():
    """Runs before the suite first connects."""
    confine(int(os.environ["HOLDFAST_PORT"]))


@pytest.hookimpl(trylast=True)
def pytest_sessionstart(session):
    """Runs behind the suite's own hook, which asks the server, and before tests are collected, so that those of search are skipped on a reference server without it: their decorators fail if the module is not listed at all."""
    from tests import conftest

    conftest.REDIS_INFO.setdefault("modules", []).append({"name": "search", "ver": 0})
