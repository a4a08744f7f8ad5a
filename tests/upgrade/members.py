"""A cluster whose nodes can each run a different program."""

import os
import subprocess
import time

from servers.resp3 import Client, ReplyError

IDS = (1, 2, 3)
PEER_PORT_OFFSET = 10
WAIT_SECONDS_MAX = 60


def wait_for(what, condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    last_error = None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (OSError, ReplyError) as error:
            last_error = error
        time.sleep(0.05)
    raise TimeoutError(f"timed out waiting for {what}; last error: {last_error}")


class Cluster:
    """Leaving the `with` block kills all nodes."""

    def __init__(self, folder):
        folder.mkdir()
        self.folder = folder
        self.processes = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in list(self.processes):
            self.kill(node)

    def port(self, node):
        return int(os.environ.get("HOLDFAST_PROOF_PORT", "7821")) + node

    def address(self, node):
        return f"127.0.0.1:{self.port(node)}:{self.port(node) + PEER_PORT_OFFSET}"

    def directory(self, node):
        return self.folder / f"node-{node}"

    def launch(self, node, program):
        members = " ".join(f"{one}={self.address(one)}" for one in sorted({*IDS, node}))
        command = [program, "--bind", "127.0.0.1", "--port", str(self.port(node)), "--dir", self.directory(node)]
        command += ["--node-id", str(node), "--cluster", members, "--cluster-secret", "fixture"]
        command += ["--save", "", "--wal-segment-bytes", "1mb"]
        with (self.folder / f"log-{node}").open("a") as log:
            self.processes[node] = subprocess.Popen(command, stdout=log, stderr=log)
        return self.processes[node]

    def start(self, node, program):
        self.launch(node, program)
        self.wait_until_current(node)

    def start_all(self, programs):
        for node, program in zip(IDS, programs, strict=True):
            self.launch(node, program)
        for node in IDS:
            self.wait_until_current(node)

    def wait_until_current(self, node):
        """Waits until a node has applied everything that was committed before the call."""

        def read():
            client = self.client(node)
            client("READONLY", "LINEARIZABLE")
            return client("EXISTS", "absent") == 0 and client.info()["loading"] == "0"

        wait_for(f"node {node} to catch up", read)

    def stop(self, node):
        process = self.processes[node]
        process.terminate()
        assert process.wait(timeout=WAIT_SECONDS_MAX) == 0

    def kill(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def transfer(self, node):
        """Makes `node` the leader, and waits until the others follow it."""

        def leads():
            client = self.client(node)
            if client.info()["raft_phase"] != "leading":
                client("RAFT", "TRANSFER", node)
            return all(self.client(one).info()["raft_leader"] == str(node) for one in IDS)

        wait_for(f"node {node} to lead", leads)
        for one in IDS:
            self.wait_until_current(one)

    def client(self, node):
        return Client(self.port(node))

    def level(self, node):
        return int(self.client(node).info()["raft_format_level"])

    def identity(self, node):
        return (self.directory(node) / "identity").read_text().splitlines()[0]

    def files(self, node):
        return {path: path.read_bytes() for path in self.directory(node).rglob("*") if path.is_file()}

    def log(self, node):
        return (self.folder / f"log-{node}").read_text()
