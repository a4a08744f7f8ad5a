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


def listing(*words):
    """Runs `history`, which may find gaps but no damage, and must fail exactly if it does."""
    done = run("history", *words, "--json", status=(0, 1))
    summary = json.loads(done.stderr.splitlines()[-1])
    assert not any(gap["damage"] for gap in summary["gaps"]), done.stderr
    assert done.returncode == bool(summary["gaps"] or summary.get("begins_too_early")), done.stderr
    return done


def history(*words):
    """The changes that `history` lists."""
    return [json.loads(line) for line in listing(*words).stdout.split("\n") if line]
