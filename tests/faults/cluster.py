"""Three real server processes, each in a network of its own and on a disk that can lose its power.

Callers: `__main__.py` makes it, `nemesis.py` kills, starts and watches the nodes.
"""

import pathlib
import re
import shutil
import signal
import subprocess
import time

from audit_shim import Shim, cut
from link import Link, LinkBroken, Refused
from network import Network
from servers import temporary_directory

PORT = 7001
# So small that a run of a minute sees segments come and go, snapshots, and followers that need one.
_SMALL = (
    *("--wal-segment-bytes", "1mb", "--holdfast-snapshot-log-bytes", "768kb"),
    *("--holdfast-lagging-log-bytes-max", "3mb"),
)
# A disk on which some of the writes are always under way: else a power loss finds nothing to take.
_SYNC_US = 2000
_DEADLY = re.compile(r"panicked|ALARM(?!: the snapshot failed)|diverged|assertion|this node must exit")


class Node:
    """One node over all its lives."""

    def __init__(self, number, cluster, binary, syncs):
        self.number = number
        self.cluster = cluster
        self.binary = binary
        self.damaged_segments = set()
        self.had_wrong_clock = False
        self.had_failing_syncs = False
        self.host = cluster.network.host(number)
        self.directory = cluster.scratch / f"node{number}"
        self.directory.mkdir()
        self.log_path = cluster.scratch / f"node{number}.log"
        self.shim = Shim(self.directory, syncs)
        self.control = self.shim.control
        self.process = None
        self.is_paused = False
        # Set by a fault that makes the process end by itself.
        self.may_die = False

    def start(self, *extra):
        """Starts the process, if it does not run."""
        if self.is_alive():
            return
        self.may_die = False
        members = " ".join(f"{number}={self.cluster.network.host(number)}:{PORT}" for number in self.cluster.group_of(self.number))
        options = [
            *("--port", str(PORT), "--bind", self.host, "--dir", str(self.directory), "--protected-mode", "no"),
            *("--node-id", str(self.number), "--cluster", members, "--cluster-secret", "faults", "--holdfast-self-repair", "no"),
            *(["--init"] if self.process is None else []),
            *("--wal-method", "fdatasync", "--save", "", *self.cluster.sizes, *self.cluster.options, *extra),
        ]
        settings = {**self.shim.environment(), **self.cluster.mutant}
        if "POWERCUT_DELAY_US" in settings:
            settings["POWERCUT_DELAY_US"] = _SYNC_US
        environment = [f"{name}={value}" for name, value in settings.items()]
        command = self.cluster.network.inside(self.number, "env", *environment, self.binary, *options)
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL)

    def is_alive(self):
        """Whether the process runs, or is paused."""
        return self.process is not None and self.process.poll() is None

    def kill(self):
        """Ends the process by SIGKILL. What it wrote without a sync stays, as the system itself lives on."""
        if self.process is not None and self.process.poll() is None:
            self.process.send_signal(signal.SIGKILL)
        if self.process is not None:
            self.process.wait()
        self.is_paused = False

    def pause(self):
        """Stops the process where it stands."""
        if self.is_alive():
            self.process.send_signal(signal.SIGSTOP)
            self.is_paused = True

    def go_on(self):
        """Lets a stopped process go on."""
        if self.is_paused and self.is_alive():
            self.process.send_signal(signal.SIGCONT)
        self.is_paused = False

    def lose_power(self, random):
        """Kills the process and takes back what was not synced; returns how many writes, sectors and names."""
        self.kill()
        result = cut(self.shim, random)
        self.shim.reset()
        return result.writes_undone + result.sectors_undone + result.names_undone

    def has_died(self):
        """Whether the process ended although nobody ended it."""
        ended = self.process is not None and self.process.poll() is not None
        return ended and self.process.returncode != -signal.SIGKILL and not self.may_die

    def call(self, *words):
        """One command on a connection of its own."""
        with Link(self.host, PORT, 2.0) as link:
            return link.call(*words)

    def raft(self):
        """The fields of INFO raft; none if it does not answer."""
        try:
            return dict(re.findall(r"(\w+):(\S*)", self.call("INFO", "raft").decode()))
        except (LinkBroken, Refused):
            return {}

    def last_words(self):
        """Of a process that has died: why, in the first line, and then the end of its log."""
        tail = self.log_tail()
        last = tail.rstrip().rpartition("\n")[2]
        return f"node {self.number} ended by itself with status {self.process.returncode}: {last}\n{tail}"

    def log_tail(self, bytes_max=2500):
        """The last part of what it printed."""
        return self.log_path.read_bytes()[-bytes_max:].decode(errors="replace")

    def count_lines(self, words):
        """How many of its lines hold these words."""
        return self.log_path.read_text(errors="replace").count(words)

    def deadly_lines(self):
        """What it printed that must never be printed, whatever the faults."""
        lines = self.log_path.read_text(errors="replace").splitlines()
        # Damage before the snapshot does not stop a node, which must then raise an alarm about that very file.
        expected = [re.compile(f"ALARM: .*{name} is damaged") for name in self.damaged_segments]
        # If the log is idle, the history may be the first to meet a failing sync.
        if self.had_failing_syncs:
            expected.append(re.compile("ALARM: cannot maintain the history .*Input/output error"))
        # A leader whose clock differs from the others must say so. If only two nodes run, it may be the right one.
        if self.had_wrong_clock:
            expected.append(re.compile("ALARM: the system clock is (far from the log's time|outvoted)"))
        return [line for line in lines if _DEADLY.search(line) and not any(it.search(line) for it in expected)]


class Cluster:
    """The nodes and their network."""

    def __init__(self, binary, count=3, syncs="delayed", mutant=None, sizes=_SMALL, options=()):
        self.options = options
        self.sizes = sizes
        self.mutant = {"HOLDFAST_MUTANT": mutant} if mutant else {}
        self.network = Network(count)
        self.scratch = pathlib.Path(temporary_directory("faults"))
        self.nodes = [Node(number, self, binary, syncs) for number in self.network.nodes]
        # The nodes that clients may use.
        self.joined = self.nodes

    def node(self, number):
        """The node of this number."""
        return self.nodes[number - 1]

    def group_of(self, _number):
        """The numbers of the nodes in this node's Raft group."""
        return self.network.nodes

    def start(self):
        """Starts what does not run."""
        for node in self.nodes:
            node.start()

    def leader(self, seconds=0.0):
        """The node that says it leads, and does; None if none does within the time."""
        deadline = time.monotonic() + seconds
        while True:
            leading = [node for node in self.nodes if node.is_alive() and not node.is_paused and says_it_leads(node)]
            if leading or time.monotonic() > deadline:
                return leading[0] if leading else None
            time.sleep(0.02)

    def seconds_until_writing(self, seconds_max):
        """How long it takes until some node takes a write; None if none does."""
        began = time.monotonic()
        while time.monotonic() < began + seconds_max:
            if any(takes_a_write(node) for node in self.nodes if node.is_alive()):
                return time.monotonic() - began
            time.sleep(0.01)
        return None

    def close(self, keep):
        """Ends all processes and takes the network down."""
        for node in self.nodes:
            node.kill()
        self.network.close()
        if keep:
            print(f"  evidence: {self.scratch}")
        else:
            for node in self.nodes:
                node.shim.remove()
            shutil.rmtree(self.scratch, ignore_errors=True)


def says_it_leads(node):
    """By ROLE, which every node answers for itself, and a read, which a node that is fenced or loads refuses."""
    try:
        with Link(node.host, PORT, 0.3) as link:
            return link.call("ROLE")[0] == b"master" and link.call("EXISTS", "probe") >= 0
    except (LinkBroken, Refused):
        return False


def takes_a_write(node):
    """Whether a write to a key of no object is acknowledged."""
    try:
        with Link(node.host, PORT, 0.5) as link:
            return link.call("SET", "probe", "1") == b"OK"
    except (LinkBroken, Refused):
        return False
