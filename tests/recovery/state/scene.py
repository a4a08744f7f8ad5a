"""What the tests share: groups that end with the test, and a directory for files."""

import itertools
import shutil

from recovery import doctor
from servers.group import Group
from servers.polling import wait_for

from .kinds import saved


class Scene:
    def __init__(self, binary, files, stack):
        self.binary, self.files, self.stack, self.numbers = binary, files, stack, itertools.count()

    def group(self, *options, size=1):
        """A group that has yet to start."""
        numbers = list(itertools.islice(self.numbers, size))
        common = ("--holdfast-files-dir", self.files, "--wal-segment-bytes", "1mb")
        # Some sources have a clock that was stepped.
        common += ("--holdfast-move-clock-skew-max-ms", 600_000)
        return Group(self.binary, numbers, tuple(map(str, common + options)))

    def node(self, *options):
        """The running node of a group of one."""
        return self.stack.enter_context(self.group(*options)).leader()

    def snapshot(self, node, name):
        return shutil.copyfile(saved(node), self.files / name)

    def backup(self, node):
        """A backup of all that the node has acknowledged."""
        path = self.files / "backup"
        node.call("SET", "last-write", "is-uploaded")

        def is_complete():
            doctor.run("backup", node.directory, "--to", path)
            return "is-uploaded" in doctor.said("history", path)

        wait_for(is_complete, "the backup")
        return path


def run_job(node, job, *words):
    """Runs a node's first HOLDFAST IMPORT or EXPORT, and returns INFO."""
    node.call("HOLDFAST", job, *words)
    wait_for(lambda: node.info()[f"{job}_last_status"] != "none", job)
    info = node.info()
    assert info[f"{job}_last_status"] == "ok"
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
