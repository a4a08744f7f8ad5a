"""What the tests of `restore` share: a node, and the doctor run on its directory."""

import json
import os
import shutil
import subprocess
import time
import unittest

import redis
from servers import Server, flavour_of, temporary_directory


def run_lines(client, *lines):
    """Sends each command on its own, so that each has its own log index."""
    for line in lines:
        client.execute_command(*line.split())


def reasons(report):
    """Why each named key needs attention."""
    return {key["key"]: key["reason"] for key in report["into"]["named"]["keys"]}


class Case(unittest.TestCase):
    binary = doctor_binary = None

    def start(self, *options):
        self.server = self.enterContext(Server(flavour_of(self.binary), extra=options))
        self.url, self.directory = f"redis://127.0.0.1:{self.server.port}", self.server.directory
        return self.connect()

    def connect(self, **options):
        return self.enterContext(redis.Redis(host="127.0.0.1", port=self.server.port, **options))

    def moment(self):
        """A time after all writes so far, and before all later ones."""
        time.sleep(0.02)
        now = str(time.time_ns() // 1_000_000)
        time.sleep(0.02)
        return now

    def doctor(self, moment, *options, url=None, status=0, **environment):
        command = ["restore", self.directory, "--to-time", moment, "--into", url or self.url, *options]
        return self.run_doctor(*command, status=status, **environment)

    def run_doctor(self, *words, status=0, **environment):
        command = [self.doctor_binary, *map(str, words)]
        done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=120, env={**os.environ, **environment})
        self.assertIn(done.returncode, status if isinstance(status, tuple) else (status,), done.stdout + done.stderr)
        return done

    def counts(self, moment, *options, **more):
        report = json.loads(self.doctor(moment, "--json", *options, **more).stdout)["into"]
        return {name: count for name, count in report.items() if type(count) is int and count}

    def predicted(self, *options, status=0):
        """Restores into the node, checks that a dry run has said the same, and returns the report."""
        words = ["restore", self.directory, "--into", self.url, "--json", *options]
        dry, real = (json.loads(self.run_doctor(*words, *more, status=status).stdout) for more in (["--dry-run"], []))
        self.assertEqual(reasons(dry), reasons(real))
        unordered = {"dry_run": None, "named": None}
        self.assertEqual({**dry["into"], **unordered}, {**real["into"], **unordered})
        return real

    def folder(self):
        folder = temporary_directory("undo")
        self.addCleanup(shutil.rmtree, folder)
        return folder
