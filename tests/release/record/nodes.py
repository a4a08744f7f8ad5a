"""Nodes of the released server."""

import os
import subprocess
import time

from servers.resp3 import Client, ReplyError

OPTIONS = ["--save", "", "--wal-segment-bytes", "1mb", "--enable-debug-command", "yes"]
WAIT_SECONDS_MAX = 60
PEER_PORT_OFFSET = 3
HTTP_PORT_OFFSET = 6


def address(port):
    return f"127.0.0.1:{port}:{port + PEER_PORT_OFFSET}"


def wait_for(what, condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (ConnectionError, ReplyError):
            pass
        time.sleep(0.05)
    raise TimeoutError(what)


class Nodes:
    """One node for each directory; several form a cluster. Leaving the `with` block kills them.

    They use nine ports from `port` on. With `is_shard`, a single node is a cluster too.
    """

    def __init__(self, server, port, directories, is_shard=False, environment=()):
        self.ports = [port + index for index in range(len(directories))]
        members = " ".join(f"{index + 1}={address(own)}" for index, own in enumerate(self.ports))
        self.processes = []
        for index, directory in enumerate(directories):
            command = [server, *OPTIONS, "--port", str(self.ports[index]), "--dir", directory]
            command += ["--bind", "127.0.0.1", "--http-port", str(self.ports[index] + HTTP_PORT_OFFSET)]
            if len(directories) > 1 or is_shard:
                command += ["--node-id", str(index + 1), "--cluster", members, "--cluster-secret", "fixture"]
            self.processes.append(subprocess.Popen([*command, "--loglevel", "warning"], env=os.environ | dict(environment)))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()
        for process in self.processes:
            process.wait()

    def clients(self):
        """A new connection to each node, the leader's first, once all have applied the whole log."""

        def connect():
            clients = [Client(port) for port in self.ports]
            clients.sort(key=lambda client: client.info()["raft_phase"] != "leading")
            leader, *followers = (client.info() for client in clients)
            is_applied = all(info["raft_applied_index"] == leader["raft_last_log_index"] for info in followers)
            is_formed = len(leader["raft_voters"].split(",")) == len(clients)
            return clients if leader["raft_phase"] == "leading" and is_applied and is_formed else None

        return wait_for("a leader", connect)
