"""Runs a test as process 1 of private mount, network and process namespaces, so the machine stays as it is."""

import functools
import importlib
import os
import subprocess
import sys
from pathlib import Path

import pytest

from .harness import ROOT, run

_UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
_LOG_LINES_SHOWN = 30


def isolated(test):
    """For a test of `packages` and `scratch`. The end of its process takes its threads, servers and mounts along."""

    @functools.wraps(test)
    def in_namespaces(packages, scratch):
        command = [*_UNSHARE, sys.executable, "-uB", "-m", __name__, test.__module__, test.__name__, packages, scratch]
        try:
            done = subprocess.run(command, cwd=ROOT / "tests", stderr=subprocess.PIPE, errors="replace", check=False)
            if done.returncode != 0:
                pytest.fail(f"exited with {done.returncode}:\n{done.stderr}", pytrace=False)
        except BaseException:
            for log in sorted(scratch.glob("*.log")):
                print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-_LOG_LINES_SHOWN:], sep="\n")
            raise

    return pytest.mark.root(in_namespaces)


if __name__ == "__main__":
    assert os.getpid() == 1, "this test changes the system, and runs only in namespaces of its own"
    run("ip", "link", "set", "lo", "up")
    module, name, *paths = sys.argv[1:]
    getattr(importlib.import_module(module), name).__wrapped__(*map(Path, paths))
