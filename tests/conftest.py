"""The options and fixtures of all end-to-end tests. `docs/internals/testing.md` says how to run them."""

import contextlib
import itertools
import os
import random
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytest.register_assert_rewrite("access", "cluster", "compat", "guest", "ledger", "recovery", "servers", "sharding", "shipping")

from servers import doctor_program, repository_root, target_directory, temporary_directory
from servers.group import Group
from servers.network import online
from servers.shards import Deployment

pytest_plugins = ["servers.costs", "servers.logs", "servers.scheduling"]
# They import their neighbours by bare names, so `faults/test_faults.py` runs them.
collect_ignore = ["faults/test_checker.py", "faults/test_cut.py", "faults/test_verdicts.py"]

_REASON_LINES_MAX = 20


def pytest_addoption(parser):
    release = target_directory() / "release" / "holdfast"
    parser.addoption("--server", type=Path, default=release, metavar="PATH", help="the server; give it as --server=PATH")
    parser.addoption("--seed", type=int, help="the seed of the tests that draw one")


@pytest.fixture(scope="session")
def server(pytestconfig):
    """The path of the server under test."""
    path = pytestconfig.getoption("server").resolve()
    assert path.is_file(), f"{path} does not exist: run cargo build --release, or give --server=PATH"
    return str(path)


@pytest.fixture(scope="session")
def doctor():
    """The path of holdfast-doctor: the one in HOLDFAST_DOCTOR, or a debug build."""
    with online():
        return doctor_program()


@pytest.fixture
def seed(pytestconfig):
    """The value of --seed, or a new one."""
    given = pytestconfig.getoption("seed")
    seed = random.randrange(1_000_000) if given is None else given
    print(f"--seed={seed} repeats this test")
    return seed


@pytest.fixture
def files():
    """An empty directory on the disk of the target directory."""
    path = temporary_directory("files")
    yield path
    shutil.rmtree(path)


@pytest.fixture
def stack():
    """An ExitStack that is closed when the test has ended."""
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def start_group(server, stack):
    """Starts a Raft group with these options, on ports that no other group from here has."""
    numbers = itertools.count()

    def start(*options, size=3):
        return stack.enter_context(Group(server, list(itertools.islice(numbers, size)), tuple(map(str, options))))

    return start


@pytest.fixture
def node(start_group):
    """The node of a group of one."""
    return start_group(size=1).leader()


@pytest.fixture
def cluster(start_group):
    """A group of three nodes."""
    return start_group()


@pytest.fixture
def start_deployment(server, stack):
    """Starts groups that have yet to be joined as shards. They use the ports of `start_group`."""

    def start(groups_count, *options, size=3):
        return stack.enter_context(Deployment(server, groups_count, size, tuple(map(str, options))))

    return start


@pytest.fixture
def run():
    """Runs a program in the root of the repository, and fails with its first complaint unless it exits with 0."""

    def run(*command, **environment):
        # The end of a PID namespace ends all that is left in it. The shell is its first process, and reaps orphans.
        # Suites name their network namespaces after process ids, so they need a directory of their own.
        script = 'mkdir -p /run/netns && mount -t tmpfs netns /run/netns && "$@"; exit'
        confined = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", script, "sh"]
        words = [*confined * (os.geteuid() == 0), *map(str, command)]
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
        environment = {**inherited, "PYTHONUNBUFFERED": "1", **environment}
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        lines = []
        with subprocess.Popen(words, cwd=repository_root(), env=environment, errors="replace", **pipes) as process:
            try:
                for line in process.stdout:
                    lines.append(line)
                    print(line, end="")
                process.wait()
            finally:
                process.kill()
        if process.returncode != 0:
            complaints = (number for number, line in enumerate(lines) if re.search("FAIL|Traceback|!!!", line))
            reason = "".join(lines[next(complaints, -_REASON_LINES_MAX) :][:_REASON_LINES_MAX])
            pytest.fail(f"{shlex.join(map(str, command))} exited with {process.returncode}:\n{reason}", pytrace=False)

    return run


@pytest.fixture
def suite(run, server):
    """Runs a suite that is a program of its own, such as `faults --mode fast`."""

    def suite(line, server=server, **environment):
        name, *arguments = line.split()
        run(sys.executable, f"tests/{name}", *arguments, "--server", server, **environment)

    return suite


@pytest.fixture(scope="session")
def mutant_server():
    """The path of a server that has the bug which HOLDFAST_MUTANT names. Its first use needs the marker `online`."""
    # A directory of its own, so that it never replaces the ordinary server.
    directory = target_directory().resolve() / "mutants"
    build = ["cargo", "build", "--features", "mutants", "--target-dir", directory]
    subprocess.run(build, cwd=repository_root(), check=True)
    return str(directory / "debug" / "holdfast")
