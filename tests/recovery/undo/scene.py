"""What the tests of `restore` share: a node, and the doctor run on its directory."""

import json
import time

import redis
from recovery import doctor
from servers import Server, flavour_of

SKIP = ("--skip-flush", "--pattern", "*")


def run_lines(client, *lines):
    """Sends each command on its own, so that each has its own log index."""
    for line in lines:
        client.execute_command(*line.split())


def reasons(report):
    """Why each named key needs attention."""
    return {key["key"]: key["reason"] for key in report["into"]["named"]["keys"]}


def mark_time():
    """A time after all writes so far, and before all later ones."""
    time.sleep(0.02)
    now = str(time.time_ns() // 1_000_000)
    time.sleep(0.02)
    return now


class Scene:
    """Restores read `directory` and write to `url`."""

    def __init__(self, binary, stack):
        self.binary, self.stack = binary, stack

    def start(self, *options):
        self.server = self.stack.enter_context(Server(flavour_of(self.binary), extra=options))
        self.url, self.directory = f"redis://127.0.0.1:{self.server.port}", self.server.directory
        return self.connect()

    def connect(self, **options):
        return self.stack.enter_context(redis.Redis(host="127.0.0.1", port=self.server.port, **options))

    def restore(self, moment, *options, url=None, **settings):
        return doctor.run("restore", self.directory, "--to-time", moment, "--into", url or self.url, *options, **settings)

    def counts(self, moment, *options, **settings):
        report = json.loads(self.restore(moment, "--json", *options, **settings).stdout)["into"]
        return {name: count for name, count in report.items() if type(count) is int and count}

    def predicted(self, *options, status=0):
        """Restores into the node, checks that a dry run has said the same, and returns the report."""
        words = ["restore", self.directory, "--into", self.url, *options]
        dry, real = (doctor.report(*words, *more, status=status) for more in (["--dry-run"], []))
        assert reasons(dry) == reasons(real)
        unordered = {"dry_run": None, "named": None}
        assert dry["into"] | unordered == real["into"] | unordered
        return real
