"""Runs holdfast-doctor and parses its JSON."""

import functools
import json
import os
import subprocess

from servers import doctor_program
from servers.network import online

# Only catches a hang in a thread, which the timeout of a test does not end.
_SECONDS_MAX = 1800


@functools.cache
def program():
    """Its path. Building it may download crates."""
    with online():
        return doctor_program()


def search_path():
    """A value of PATH with which a server or a shell finds it."""
    return f"{program().parent}{os.pathsep}{os.environ['PATH']}"


def run(*words, status=0, **environment):
    """It must exit with `status`, which is one or several."""
    command, environment = [program(), *map(str, words)], {**os.environ, **environment}
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=_SECONDS_MAX, env=environment)
    assert done.returncode in ([status] if isinstance(status, int) else status), f"{command}:\n{done.stdout[-2000:]}{done.stderr}"
    return done


def said(*words, status=0):
    """All that it prints."""
    done = run(*words, status=status)
    return done.stdout + done.stderr


def report(*words, **settings):
    return json.loads(run(*words, "--json", **settings).stdout)


def history(*words):
    """The changes that `history` lists."""
    return [json.loads(line) for line in run("history", *words, "--json").stdout.split("\n") if line]
