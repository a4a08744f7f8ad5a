"""Lua and our code on its C API make no invalid access: random scripts under valgrind, and scripts of gigabytes."""

import json
import os
import subprocess

import pytest
from servers import repository_root

pytestmark = [pytest.mark.long, pytest.mark.online]

REPORTED = 99
VALGRIND = [
    *("valgrind", "--quiet", f"--error-exitcode={REPORTED}", "--exit-on-first-error=yes"),
    *("--leak-check=full", "--show-leak-kinds=definite", "--errors-for-leak-kinds=definite"),
    # Wider than one of Lua's stack slots or table nodes.
    "--redzone-size=64",
]


@pytest.fixture(scope="module")
def program():
    """The tests of the Lua crate. Unlike the server, they allocate with malloc, which valgrind replaces."""
    build = ["cargo", "test", "--package", "holdfast-lua", "--lib", "--no-run", "--message-format=json"]
    messages = map(json.loads, subprocess.check_output(build, cwd=repository_root()).splitlines())
    [path] = [message["executable"] for message in messages if message.get("executable")]
    return path


def run_test(*command, **environment):
    """The exit status, and the end of the output."""
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "errors": "replace"}
    words = [*command, "--include-ignored", "--nocapture"]
    done = subprocess.run(words, env={**os.environ, **environment}, check=False, **pipes)
    seeds = [line for line in done.stdout.splitlines() if "HOLDFAST_LUA_SEED" in line]
    return done.returncode, "\n".join([*seeds[-1:], done.stdout[-10_000:]])


def test_valgrind_reports_a_deliberate_fault(program):
    status, output = run_test(*VALGRIND, program, "a_function_that_uses_a_freed_string")
    assert status == REPORTED and "Invalid read" in output and "free'd" in output, output


# Valgrind is a hundred times slower. Without it, far more scripts can look for panics.
@pytest.mark.parametrize(("checker", "sessions"), [(VALGRIND, 60), ([], 2000)], ids=["valgrind", "plain"])
def test_random_scripts(program, seed, checker, sessions):
    settings = {"HOLDFAST_LUA_SEED": str(seed * sessions), "HOLDFAST_LUA_SESSIONS": str(sessions)}
    status, output = run_test(*checker, program, "random_scripts", **settings)
    assert status == 0 and " 1 passed" in output, output


def test_huge_scripts(program):
    status, output = run_test(program, "huge_scripts")
    assert status == 0 and " 1 passed" in output, output
