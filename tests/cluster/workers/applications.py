"""Starts the client programs and workers of `programs/`, and checks what they report.

A client program prints `ready` once each of its clients has had a reply. When its standard input ends, it prints a
JSON list with one report for each client, and exits. A report has a `client` and its `errors`, and also:

- a counter: its `key`, the increments `acknowledged`, and how many of them were `retried`;
- a subscriber: how many messages were `published`, and the numbers of those `heard`, with a null at each reconnect;
- a producer: its `queue` and the numbers of the jobs `enqueued`. A job appends its number to the file of its queue.

A producer in Python enqueues under a lock on `QUEUE.enqueued`, and appends the number there.
"""

import collections
import contextlib
import fcntl
import itertools
import json
import os
import re
import select
import signal
import subprocess
import sys

from servers.polling import TimedOut, wait_for

from .packages import PROGRAMS, environment_with_packages

# The pause between two writes of a client.
_PAUSE_MS = 25
_WAIT_SECONDS_MAX = 90
_JOBS_SECONDS_MAX = 30
# Celery and RQ recover from some errors by themselves, and only log them.
_LOGGED_ERROR = re.compile(r".*(?:Error\b|: (?:ERROR|CRITICAL)/|onnection to broker lost|[Cc]ould not connect).*")
# Each has a subscription for its control messages, which a kill of the leader closes.
_LOGGED_CLOSE = re.compile(r"Connection to broker lost|Connection closed by server")


class Tally:
    """The counts and failures of a run, by client."""

    def __init__(self):
        self.counts = collections.defaultdict(collections.Counter)
        self.failures = collections.Counter()

    def fail(self, client, text):
        """Records a failure."""
        self.failures[f"{client}: {text[:200]}"] += 1

    def check(self):
        """Prints the counts, and fails if there was a failure."""
        for client, counts in sorted(self.counts.items()):
            print(f"  {client:34}", ", ".join(f"{count} {what}" for what, count in counts.items()))
        assert not self.failures, "\n".join(f"{count} x {text}" for text, count in self.failures.items())


class Launcher:
    """Starts applications, and kills what is left of them when it is closed."""

    def __init__(self, cluster):
        self.cluster, self.environment = cluster, environment_with_packages(PROGRAMS)
        self.numbers = itertools.count(1)
        self.applications = []

    def pinned(self, node):
        """Clients and workers that know only this node."""
        application = self._application("pinned", [node.port])
        name, url = application.name, f"redis://127.0.0.1:{node.port}"
        celery = ["celery", "--app", "tasks", "worker", "--concurrency", "1", "--queues", f"{name}-celery", "-n", name]
        application.start_worker("Celery", [sys.executable, "-m", *celery])
        application.start_worker("RQ", [sys.executable, "-m", "rq.cli", "worker", "--url", url, f"{name}-rq"])
        return application

    def roaming(self, mode):
        """Clients that follow the leader through Sentinel, among them the redis-py that runs this suite."""
        application = self._application(mode, [node.port for node in self.cluster.nodes])
        application.start_clients("installed-redis-py", [sys.executable, PROGRAMS / "clients.py"], PYTHONPATH="")
        return application

    def _application(self, mode, ports):
        name = f"{mode}{next(self.numbers)}"
        trial = json.dumps({"name": name, "mode": mode, "ports": ports, "pause_ms": _PAUSE_MS})
        application = Application(self.cluster, name, self.environment | {"TRIAL": trial})
        self.applications.append(application)
        application.start_clients("python", [sys.executable, PROGRAMS / "clients.py"])
        application.start_clients("node", ["node", PROGRAMS / "clients.js"])
        return application

    def close(self):
        """Kills all processes."""
        for application in self.applications:
            application.kill()


class Application:
    """Client programs and workers that start and finish together."""

    def __init__(self, cluster, name, environment):
        self.cluster, self.name, self.environment = cluster, name, environment
        self.directory = cluster.directory / name
        self.directory.mkdir()
        self.programs, self.workers = {}, {}
        self.queues = []
        # How many leaders were killed while it ran.
        self.crashes = 0

    def start_clients(self, label, command, **environment):
        """Starts a client program."""
        self.programs[label] = self._start(label, command, environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def start_worker(self, label, command):
        """Starts a worker, which runs until it is killed."""
        self.workers[label] = self._start(label, command, {}, stdin=subprocess.DEVNULL)
        self.queues.append(f"{self.name}-{label.lower()}")

    def _start(self, label, command, environment, **pipes):
        with open(self.directory / f"{label}.log", "wb") as log:
            streams = {"stdout": log, "stderr": log, **pipes}
            environment = {**self.environment, **environment}
            return subprocess.Popen(command, cwd=self.directory, env=environment, start_new_session=True, **streams)

    def await_ready(self):
        """Waits until every client has had a reply and every worker has run a job."""
        for label, process in self.programs.items():
            assert _next_line(process) == b"ready\n", f"{label} does not start:\n{self._log(label)}"
        for queue in self.queues:
            assert self._await_jobs(queue, [0], _WAIT_SECONDS_MAX), f"{queue} runs no job; see {self.directory}"

    @contextlib.contextmanager
    def celery_resting(self):
        """Celery has no job during the body. If its subscription is closed, it repeats one that it has not acknowledged."""
        queue = f"{self.name}-celery"
        with open(self.directory / f"{queue}.enqueued") as numbers:
            fcntl.flock(numbers, fcntl.LOCK_EX)
            self._await_jobs(queue, list(map(int, numbers)), _JOBS_SECONDS_MAX)
            wait_for(lambda: queue not in str(self.cluster.leader().call("HVALS", "unacked")), "Celery's acknowledgement")
            yield

    def finish(self, tally):
        """Ends the clients, lets the workers finish their jobs, and checks all reports."""
        for process in self.programs.values():
            process.stdin.close()
        for label, process in self.programs.items():
            if line := _next_line(process):
                for report in json.loads(line):
                    self._check(report, tally)
            else:
                tally.fail(f"the {label} program", f"no report: {self._log(label)[-180:]}")
        for label, process in self.workers.items():
            tally.counts[f"{label} worker"].update(started=1, exited=int(_has_exited(process)))
            if _has_exited(process):
                tally.fail(f"{label} worker", "it exited")
            errors = _LOGGED_ERROR.findall(self._log(label))
            for line in list(filter(_LOGGED_CLOSE.search, errors))[: self.crashes]:
                errors.remove(line)
            for line in errors:
                tally.fail(f"{label} worker", line.strip())
        self.kill()

    def _check(self, report, tally):
        client = report["client"]
        if "key" in report:
            counts = self._count_increments(report)
        elif "queue" in report:
            counts = self._count_jobs(report)
        else:
            counts = _count_messages(report)
            if counts["reconnects"] != self.crashes:
                tally.fail(client, f"{counts['reconnects']} reconnects in {self.crashes} kills, in {self.name}")
        tally.counts[client].update({**counts, "errors": len(report["errors"])})
        for error in report["errors"]:
            tally.fail(client, error)
        for fault in ("lost", "doubled", "deaf", "missed silently", "out of order"):
            if counts.get(fault):
                tally.fail(client, f"{counts[fault]} {fault} in {self.name}")

    def _count_increments(self, report):
        with self.cluster.leader().redis_py() as client:
            excess = int(client.get(report["key"]) or 0) - report["acknowledged"]
        # A command that failed may have been executed, and is already counted as an error.
        doubled = max(0, excess - len(report["errors"]))
        counts = {"acknowledged": report["acknowledged"], "retried": report["retried"]}
        return {**counts, "lost": max(0, -excess), "doubled": doubled}

    def _count_jobs(self, report):
        self._await_jobs(report["queue"], report["enqueued"], _JOBS_SECONDS_MAX)
        runs = self._runs(report["queue"])
        lost = len(set(report["enqueued"]) - set(runs))
        return {"enqueued": len(report["enqueued"]), "lost": lost, "doubled": len(runs) - len(set(runs))}

    def _await_jobs(self, queue, numbers, seconds):
        """Returns whether all of these jobs have run."""
        workers = [process for label, process in self.workers.items() if queue.endswith(label.lower())]

        def have_run():
            return set(numbers) <= set(self._runs(queue))

        with contextlib.suppress(TimedOut):
            wait_for(lambda: have_run() or any(map(_has_exited, workers)), "the jobs", seconds)
        return have_run()

    def _runs(self, queue):
        path = self.directory / queue
        return [int(line) for line in path.read_text().split()] if path.exists() else []

    def _log(self, label):
        return (self.directory / f"{label}.log").read_text(errors="replace")

    def kill(self):
        """Kills the processes, with the children of the workers."""
        for process in [*self.programs.values(), *self.workers.values()]:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            with process:
                pass  # Leaving the block closes its pipes and reaps it.
        self.programs, self.workers = {}, {}


def _count_messages(report):
    """Messages may be missed only at a reconnect. The last one is published on a complete cluster."""
    heard, published = [number for number in report["heard"] if number], report["published"]
    steps = [b - a for a, b in itertools.pairwise([0, *report["heard"]]) if None not in (a, b)]
    return {
        "heard": len(heard),
        "reconnects": report["heard"].count(None),
        "missed": published - len(set(heard)),
        "missed silently": sum(step - 1 for step in steps if step > 1),
        "out of order": sum(b < a for a, b in itertools.pairwise(heard)),
        "doubled": len(heard) - len(set(heard)),
        "deaf": int(published not in heard),
    }


def _has_exited(process):
    """Does not reap the process, so that its id remains its own until its group is killed."""
    return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


def _next_line(process):
    """The next line of its output; empty if it exits or takes too long."""
    is_readable = select.select([process.stdout], [], [], _WAIT_SECONDS_MAX)[0]
    return process.stdout.readline() if is_readable else b""
