"""Three nodes on this machine, as a cluster: started, killed, paused and started again."""

import os
import shutil
import signal
import subprocess
import time

import redis

from servers import temporary_directory

FIRST_PORT = int(os.environ.get("HOLDFAST_PROOF_PORT", 7821)) + 40


class Cluster:
    """A cluster of `count` nodes; node ids start at 1.

    Its data and logs go with it, unless an exception ends it or `is_kept` is set.
    """

    def __init__(self, binary, count=3, options=()):
        self.binary = binary
        self.options = tuple(options)
        self.directory = temporary_directory("cluster")
        self.ports = {node: FIRST_PORT + node for node in range(1, count + 1)}
        self.peers = {node: FIRST_PORT + 10 + node for node in self.ports}
        self.processes = {}
        self.is_kept = False
        self._started: set[int] = set()

    def __enter__(self):
        for node in self.ports:
            self.start(node)
        if len(self.ports) == 1:
            self.init(1)
        self.leader()
        return self

    def __exit__(self, error, *_):
        for node in list(self.processes):
            self.kill(node)
        if self.is_kept or error:
            print(f"data and logs: {self.directory}")
        else:
            shutil.rmtree(self.directory, ignore_errors=True)

    def start(self, node, *once):
        """Starts one node; its data directory is the one of its last run. `once` are options of this start."""
        listed = [f"{one}=127.0.0.1:{port}:{self.peers[one]}" for one, port in self.ports.items()]
        command = [self.binary, "--port", str(self.ports[node]), "--bind", "127.0.0.1"]
        command += ["--dir", str(self.directory / f"node{node}"), "--node-id", str(node), "--holdfast-self-repair", "no"]
        command += ["--cluster", " ".join(listed), "--cluster-secret", "a secret of this test", *self.options, *once]
        if len(listed) >= 3 and node not in self._started:
            command.append("--init")
        self._started.add(node)
        (self.directory / f"node{node}").mkdir(exist_ok=True)
        with open(self.log(node), "ab") as log:
            self.processes[node] = subprocess.Popen(command, stdout=log, stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL)

    def init(self, node):
        """Makes a new cluster of a node that lists only itself, as soon as it answers."""

        def is_formed():
            try:
                return self.client(node).execute_command("RAFT", "INIT") == "OK"
            except redis.ConnectionError:
                return False

        eventually(is_formed)

    def start_another(self):
        """Starts a node that is no member yet; returns its id."""
        node = max(self.ports) + 1
        self.ports[node], self.peers[node] = self.ports[node - 1] + 1, self.peers[node - 1] + 1
        self.start(node)
        return node

    def take_in(self, node, leader):
        """Has a node that was started with an empty directory vote again; `leader` is a client of the one that leads."""
        self.add(node, leader)
        leader.execute_command("RAFT", "PROMOTE", node)

    def add(self, node, leader):
        """Makes it a learner, as soon as it answers."""
        address = f"127.0.0.1:{self.ports[node]}:{self.peers[node]}"

        def is_added():
            try:
                return leader.execute_command("RAFT", "ADD", node, address) == "OK"
            except redis.ResponseError:
                return False

        # RAFT ADD needs only the peer port, which a node opens before its client port.
        eventually(lambda: self._role(node))
        eventually(is_added)

    def log(self, node):
        """Where a node's log is."""
        return self.directory / f"node{node}.log"

    def kill(self, node):
        """Ends a node as a crash would."""
        process = self.processes.pop(node)
        process.send_signal(signal.SIGKILL)
        process.wait()

    def terminate(self, node, seconds=20):
        """Ends a node in order; returns its exit status."""
        return self._ended(self.processes.pop(node), seconds)

    def refuses_to_start(self, node):
        """Whether a node that was started ends by itself; returns what it said last."""
        assert self.processes.pop(node).wait(20) != 0
        return self.log(node).read_text().splitlines()[-1]

    @staticmethod
    def _ended(process, seconds):
        process.terminate()
        return process.wait(seconds)

    def pause(self, node):
        """Stops a node where it is, as a hypervisor might."""
        self.processes[node].send_signal(signal.SIGSTOP)
        # Until one thread has taken the signal, the others go on.
        os.waitid(os.P_PID, self.processes[node].pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self, node):
        """Lets it go on."""
        self.processes[node].send_signal(signal.SIGCONT)

    def client(self, node, **options):
        """A client of one node that never repeats a command by itself."""
        settings = {"retry": None, "socket_timeout": 15, "decode_responses": True, **options}
        return redis.Redis(host="127.0.0.1", port=self.ports[node], **settings)

    def leader(self, among=None, seconds=20):
        """The node that leads, once the others know it."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            leaders = [node for node in among or self.processes if self._role(node) == "master"]
            if len(leaders) == 1 and self._writes(leaders[0]):
                return leaders[0]
            time.sleep(0.02)
        raise AssertionError("no node leads")

    def follower(self):
        """A node that follows, and knows whom."""
        leader = self.leader()
        follower = next(node for node in self.processes if node != leader)
        eventually(lambda: self.client(follower).role()[3] == "connected")
        return follower

    def all_follow(self):
        """Waits until every node but the leader is connected to it."""
        leader = self.leader()
        for node in self.processes:
            if node != leader:
                eventually(lambda: self._is_connected(node), 20)  # noqa: B023

    def _is_connected(self, node):
        try:
            return self.client(node, socket_timeout=1).role()[3] == "connected"
        except (redis.RedisError, IndexError):
            return False

    def _role(self, node):
        try:
            return self.client(node, socket_timeout=1).role()[0]
        except redis.RedisError:
            return None

    def _writes(self, node):
        try:
            return self.client(node, socket_timeout=2).set("leader-check", node)
        except redis.RedisError:
            return False


def eventually(condition, seconds=10):
    """Waits until something holds."""
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, "it does not come to hold"
        time.sleep(0.01)
