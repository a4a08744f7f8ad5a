"""Runs one program of `programs/` for each client library, and checks what they report.

A program reads its settings from the variable TRIAL. It increments each of its `keys` in a loop of its own, and
subscribes to `channel`, if there is one, as a plain and as a shard channel. It answers each line of its input with a
JSON report, and prints a last one after its input has ended. A report has the increments `acknowledged` by key, the
`errors`, the replies that were `stale`, and the messages `heard`.
"""

import collections
import contextlib
import json
import pathlib
import re
import select
import subprocess
import sys
import time

from cluster.workers.packages import environment_with_packages
from servers.children import spawned
from servers.shards import WAIT_SECONDS_MAX, spread_tags, wait_for

_PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"
_COMMANDS = {
    "redis-py-resp2": [sys.executable, _PROGRAMS / "with_redis_py.py", "2"],
    "redis-py-resp3": [sys.executable, _PROGRAMS / "with_redis_py.py", "3"],
    "valkey-glide": [sys.executable, _PROGRAMS / "with_glide.py"],
    "ioredis": ["node", _PROGRAMS / "with_node.js", "ioredis"],
    "node-redis": ["node", _PROGRAMS / "with_node.js", "node-redis"],
}
TAGS = spread_tags(6)
# redis-py replaces the lower-case spelling by its address.
HOST_NAME = "LocalHost"
_PROGRESS_COUNT = 3
_REPORT_PAUSE_SECONDS = 0.1
# What a correct server causes on a machine that stalls.
_STALLED = re.compile(r"Timeout|CLUSTERDOWN|ClusterDown")


class Libraries:
    """The programs, which run from `with` to `finish`. They know only the first group of the deployment."""

    def __init__(self, deployment, name, channel=None, authority=None):
        self._deployment, self._name, self._channel = deployment, name, channel
        ports = [node.tls_port if authority else node.port for node in deployment.groups[0].nodes]
        host = HOST_NAME if authority else "127.0.0.1"
        self._settings = {"host": host, "ports": ports, "channel": channel, "authority": authority}
        self._processes = {}
        self._stack = contextlib.ExitStack()

    def __enter__(self):
        shared = environment_with_packages()
        for library, command in _COMMANDS.items():
            trial = {**self._settings, "name": f"{self._name}:{library}", "keys": self._keys(library, TAGS)}
            environment = shared | {"TRIAL": json.dumps(trial)}
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
            self._processes[library] = self._stack.enter_context(spawned(command, env=environment, **pipes))
        return self

    def __exit__(self, *_):
        self._stack.close()

    def _keys(self, library, tags):
        return [f"{self._name}:{library}:{{{tag}}}" for tag in tags]

    def _report(self, library):
        process = self._processes[library]
        assert process.poll() is None, f"{library} has exited"
        process.stdin.write(b"\n")
        return self._read_report(library)

    def _read_report(self, library):
        output = self._processes[library].stdout
        assert select.select([output], [], [], WAIT_SECONDS_MAX)[0], f"{library} does not answer"
        line = output.readline()
        assert line, f"{library} has exited"
        return json.loads(line)

    def await_progress(self, tags=TAGS):
        """Waits until every library has had further increments acknowledged, for each of these hash tags."""
        before = {library: self._report(library)["acknowledged"] for library in self._processes}

        def has_progressed(library):
            now = self._report(library)["acknowledged"]
            return all(now[key] >= before[library][key] + _PROGRESS_COUNT for key in self._keys(library, tags))

        for library in self._processes:
            wait_for(lambda library=library: has_progressed(library), f"{library} to make progress")

    def await_heard(self, message, publish):
        """Publishes until every library has heard the message. Delivery is at most once, as in Redis."""

        def has_heard(library):
            if message in self._report(library)["heard"]:
                return True
            publish(self._channel, message)
            time.sleep(_REPORT_PAUSE_SECONDS)
            return False

        for library in self._processes:
            wait_for(lambda library=library: has_heard(library), f"{library} to hear {message!r}")

    def finish(self):
        """Ends the programs, checks that no acknowledged increment was lost, and returns the last reports."""
        for process in self._processes.values():
            process.stdin.close()
        reports = {library: self._read_report(library) for library in self._processes}
        for library, report in reports.items():
            assert not report["stale"], f"{library}: {report['stale']}"
            counts = report["acknowledged"]
            excess = [int(self._deployment.call_by_key("GET", key)) - count for key, count in counts.items()]
            assert min(excess) >= 0, f"{library} lost a write"
            report["unacknowledged"] = sum(excess)
            kinds = collections.Counter(error.partition(":")[0] for error in report["errors"])
            errors = ", ".join(f"{count} x {kind}" for kind, count in kinds.items()) or "none"
            print(f"{self._name}: {library}: {sum(counts.values())} increments; errors: {errors}")
        return reports


def check_undisturbed(reports):
    """Without a failover, no increment runs twice, and only a stall of the machine causes errors."""
    for library, report in reports.items():
        assert all(map(_STALLED.search, report["errors"])), f"{library}: {set(report['errors'])}"
        assert report["unacknowledged"] <= len(report["errors"]), f"{library}: an increment ran twice"
