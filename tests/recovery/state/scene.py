"""What the tests share: groups that end with the test, and a directory for files."""

import itertools
import shutil
import unittest

from kinds import DOCTOR, doctor, saved
from servers import temporary_directory
from servers.group import Group
from servers.polling import wait_for


class Case(unittest.TestCase):
    binary = ""
    maxDiff = None

    def setUp(self):
        self.files = temporary_directory("state")
        self.addCleanup(shutil.rmtree, self.files)
        self.numbers = itertools.count()

    def group(self, *options, size=1, environment=None):
        """A group that has yet to start."""
        numbers = list(itertools.islice(self.numbers, size))
        common = ("--holdfast-files-dir", self.files, "--wal-segment-bytes", "1mb")
        # Some sources have a clock that was stepped.
        common += ("--holdfast-move-clock-skew-max-ms", 600_000)
        group = Group(self.binary, numbers, tuple(map(str, common + options)))
        for node in group.nodes:
            node.environment.update(environment or {}, PATH=f"{DOCTOR.parent}:{node.environment['PATH']}")
        return group

    def node(self, *options):
        """The running node of a group of one."""
        return self.enterContext(self.group(*options)).leader()

    def snapshot(self, node, name):
        return shutil.copyfile(saved(node), self.files / name)

    def backup(self, node):
        """A backup of all that the node has acknowledged."""
        path = self.files / "backup"
        node.call("SET", "last-write", "is-uploaded")

        def is_complete():
            doctor("backup", node.directory, "--to", path)
            return "is-uploaded" in doctor("history", path)

        wait_for(is_complete, "the backup")
        return path

    def run_job(self, node, job, *words):
        """Runs a node's first HOLDFAST IMPORT or EXPORT, and returns INFO."""
        node.call("HOLDFAST", job, *words)
        wait_for(lambda: node.info()[f"{job}_last_status"] != "none", job)
        info = node.info()
        self.assertEqual(info[f"{job}_last_status"], "ok", node.log_tail())
        return info


def left_behind(node):
    """What the server log says that imports have left behind."""
    return "\n".join(line for line in node.log_path.read_text().splitlines() if "left behind" in line)


def hand_over(node):
    """Makes a node the leader."""

    def leads():
        if node.call("ROLE")[0] != "master":
            node.call("RAFT", "TRANSFER", node.id)
        return node.call("ROLE")[0] == "master" and node.call("DBSIZE") >= 0

    wait_for(leads, "the transfer")
