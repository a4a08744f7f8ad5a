"""Nodes of the released server."""

from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import Client

OPTIONS = ("--save", "", "--wal-segment-bytes", "1mb", "--loglevel", "warning")


class Nodes:
    """One node for each directory; several form a cluster. Leaving the `with` block kills them.

    Their client ports count from `port`. With `is_shard`, a single node is a cluster too.
    """

    def __init__(self, server, port, directories, is_shard=False, environment=None, options=()):
        self.nodes = [
            Node(server, options=(*OPTIONS, *options), port=own, directory=directory, environment=environment)
            for own, directory in enumerate(directories, port)
        ]
        for node in self.nodes:
            if len(directories) > 1 or is_shard:
                node.join(self.nodes)
                node.extra += ("--cluster-secret", "fixture")
            node.enable_http()
            node.launch()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()

    def clients(self):
        """A new connection to each node, the leader's first, once all have applied the whole log."""

        def connect():
            clients = [Client(node.port) for node in self.nodes]
            clients.sort(key=lambda client: client.info()["raft_phase"] != "leading")
            leader, *followers = (client.info() for client in clients)
            is_applied = all(info["raft_applied_index"] == leader["raft_last_log_index"] for info in followers)
            is_formed = len(leader["raft_voters"].split(",")) == len(clients)
            return clients if leader["raft_phase"] == "leading" and is_applied and is_formed else None

        return wait_for(connect, "a leader")
