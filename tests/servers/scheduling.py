"""A pytest plugin: which tests may run side by side, and on which network."""

import contextlib
import fcntl
import os

import pytest

from . import network
from .locks import locked

_LONG_SECONDS_MAX = 3600
_place = contextlib.ExitStack()
_current = None


def pytest_configure(config):
    if config.getoption("numprocesses") and os.geteuid() != 0:
        raise pytest.UsageError("-n needs root: without network namespaces, the tests would compete for ports")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    for item in items:
        if not item.get_closest_marker("long"):
            item.add_marker("ci")
        elif not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(_LONG_SECONDS_MAX))
    # At the start, no worker has to wait for another one's file to end.
    first = {item.path for item in items if item.get_closest_marker("alone") and item.get_closest_marker("ci")}
    items.sort(key=lambda item: item.path not in first)


def _needs(item):
    return item and (item.path, bool(item.get_closest_marker("alone")), bool(item.get_closest_marker("online")))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item, nextitem):
    """Neighbours with the same needs share their locks and their network. The wait counts toward no timeout."""
    global _current
    if _current is None:
        _, is_alone, is_online = _current = _needs(item)
        # Whoever waits for the cores holds the queue, so that others cannot keep passing it.
        with locked("queue"):
            _place.enter_context(locked("cores", fcntl.LOCK_EX if is_alone else fcntl.LOCK_SH))
        _place.enter_context(locked("ports") if is_online or os.geteuid() != 0 else network.private())
    try:
        return (yield)
    finally:
        if _needs(nextitem) != _current:
            _current = None
            _place.close()


def pytest_runtest_setup(item):
    if item.get_closest_marker("root") and os.geteuid() != 0:
        pytest.fail('this test needs root; -m "ci and not root" leaves it out', pytrace=False)


def pytest_terminal_summary(terminalreporter, exitstatus):
    deselected = terminalreporter.stats.get("deselected", [])
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED and any(item.get_closest_marker("long") for item in deselected):
        terminalreporter.write_line("Long tests run only with -m long.")


def pytest_sessionfinish():
    _place.close()
