"""A cluster whose nodes can each run a different program."""

from servers import flavour_of
from servers.group import Node
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import Client

IDS = (1, 2, 3)
# A node that is not a member.
NEWCOMER = 4
OPTIONS = ("--cluster-secret", "fixture", "--save", "", "--wal-segment-bytes", "1mb")


class Cluster:
    """Leaving the `with` block kills all nodes."""

    def __init__(self, folder):
        self.folder = folder
        self.nodes = {it: Node("holdfast", it, OPTIONS, directory=folder / f"node-{it}") for it in (*IDS, NEWCOMER)}
        for node_id, node in self.nodes.items():
            # Each release has its own default, and the first ones lack the option.
            node.join([self.nodes[it] for it in sorted({*IDS, node_id})], repair=())

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            self.kill(node)

    def port(self, node):
        return self.nodes[node].port

    def directory(self, node):
        return self.nodes[node].directory

    def launch(self, node, program):
        self.nodes[node].flavour = flavour_of(program)
        return self.nodes[node].launch().process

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

        wait_for(read, f"node {node} to catch up")

    def stop(self, node):
        assert self.nodes[node].stop(WAIT_SECONDS_MAX) == 0

    def kill(self, node):
        self.nodes[node].kill()

    def transfer(self, node):
        """Makes `node` the leader, and waits until the others follow it."""

        def leads():
            client = self.client(node)
            if client.info()["raft_phase"] != "leading":
                client("RAFT", "TRANSFER", node)
            return all(self.client(one).info()["raft_leader"] == str(node) for one in IDS)

        wait_for(leads, f"node {node} to lead")
        for one in IDS:
            self.wait_until_current(one)

    def client(self, node):
        return Client(self.port(node))

    def level(self, node):
        return int(self.client(node).info()["raft_format_level"])

    def expect_level(self, level):
        for node in IDS:
            wait_for(lambda node=node: self.level(node) == level, f"level {level} at node {node}")
            assert self.identity(node) == f"holdfast-identity {level}"

    def identity(self, node):
        return (self.directory(node) / "identity").read_text().splitlines()[0]

    def files(self, node):
        return {path: path.read_bytes() for path in self.directory(node).rglob("*") if path.is_file()}

    def log(self, node):
        return self.nodes[node].log_path.read_text()
