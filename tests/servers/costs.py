"""A pytest plugin: with `--durations N`, the summary also has the N files that took the most time."""

import collections
import os

import pytest

# For each file, its seconds of wall time and of CPU time. A program counts when it has ended.
_wall, _cpu = collections.Counter(), collections.Counter()
_reported_seconds = sum(os.times()[:4])


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    global _reported_seconds
    report = yield
    before, _reported_seconds = _reported_seconds, sum(os.times()[:4])
    # With `-n`, only the report reaches the process that prints the summary.
    report.cpu_seconds = _reported_seconds - before
    return report


def pytest_runtest_logreport(report):
    _wall[report.fspath] += report.duration
    _cpu[report.fspath] += getattr(report, "cpu_seconds", 0)


def pytest_terminal_summary(terminalreporter, config):
    count = config.getoption("durations")
    if count is not None:
        terminalreporter.section("dearest files: wall and CPU seconds")
        for path, _ in (_wall + _cpu).most_common(count or None):
            terminalreporter.write_line(f"{_wall[path]:6.0f} {_cpu[path]:6.0f}  {path}")
        terminalreporter.write_line(f"{_wall.total():6.0f} {_cpu.total():6.0f}  all {len(_wall)} files")
