"""A pytest plugin: the report of a failed test has the end of each server's log."""

import os

import pytest

from .process import Server

_LOGS_COUNT_MAX = 12
_SHOWN_BYTES_MAX = 3000
# The latest servers of the current test file. Their logs stay readable here after they are deleted.
_logs = {}


@pytest.fixture(scope="module", autouse=True)
def _keep_logs():
    launch = Server.launch

    def launch_and_keep(server, *arguments, **settings):
        launch(server, *arguments, **settings)
        _logs.pop(server.log_path, None)
        _logs[server.log_path] = server.log_path.open("rb")
        for path in list(_logs)[:-_LOGS_COUNT_MAX]:
            _logs.pop(path).close()
        return server

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Server, "launch", launch_and_keep)
        yield
    _logs.clear()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call):
    report = yield
    if report.failed:
        for path, log in _logs.items():
            log.seek(max(0, log.seek(0, os.SEEK_END) - _SHOWN_BYTES_MAX))
            report.sections.append((f"End of {path}", log.read().decode(errors="replace")))
    elif call.when == "teardown":
        for path in [path for path in _logs if not path.exists()]:
            _logs.pop(path).close()
    return report
