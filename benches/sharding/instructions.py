"""Counts the instructions of a GET with callgrind, without cluster mode and with shards."""

import contextlib
import pathlib
import re
import shlex
import subprocess
import tempfile

from servers.shards import Deployment, Node
from servers.wire import Wire
from shards import Holdfast

# Its slot is 8,124, which the first of two shards owns.
_KEY = "key:000000001236"
_ROUNDS_COUNT = 5


def per_get(binary: str, gets_count: int, shards_count: int) -> float:
    """A node's instructions for each unpipelined GET. Without shards, cluster mode is off.

    Timers add instructions that depend on the elapsed time, so this takes the lowest of several rounds.
    """
    with tempfile.TemporaryDirectory() as directory:
        launcher = pathlib.Path(directory) / "holdfast"
        command = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={directory}/counts-%p", binary]
        launcher.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        launcher.chmod(0o700)
        with Deployment(str(launcher), max(shards_count, 1), nodes_count=1) as deployment:
            if shards_count:
                Holdfast(deployment)
            node = deployment.nodes[0]
            with contextlib.closing(Wire(node.port)) as wire:
                node.call("SET", _KEY, "x" * 100)
                for _ in range(_ROUNDS_COUNT):
                    _control(node, "--zero")
                    for _ in range(gets_count):
                        wire.command("GET", _KEY)
                    _control(node, "--dump")
            dumps = [path.read_text() for path in launcher.parent.glob(f"counts-{node.pid}.*")]
    totals = [int(total) for dump in dumps for total in re.findall(r"^totals: (\d+)", dump, re.MULTILINE)]
    assert len(totals) == _ROUNDS_COUNT, totals
    return min(totals) / gets_count


def _control(node: Node, action: str) -> None:
    subprocess.run(["callgrind_control", action, str(node.pid)], check=True, capture_output=True)
