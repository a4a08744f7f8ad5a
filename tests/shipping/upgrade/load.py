"""Writes through every node, and remembers which writes were acknowledged. No write is sent twice."""

import threading
import time

from servers.polling import wait_for
from servers.resp3 import ReplyError

from .members import IDS

PAUSE_SECONDS = 0.005
WRITES_PER_STEP = 10


class Writer(threading.Thread):
    """Increments a counter and runs transactions through one node."""

    def __init__(self, cluster, node, stopping):
        super().__init__(daemon=True)
        self.cluster, self.node, self.stopping = cluster, node, stopping
        self.counts, self.unknown_counts = [], 0
        self.transfers, self.unknown_transfers = [], []

    def run(self):
        client = None
        while not self.stopping.is_set():
            try:
                client = client or self.cluster.client(self.node)
                self.increment(client)
                self.transfer(client)
            except (OSError, ReplyError):
                client = None
                time.sleep(10 * PAUSE_SECONDS)
            time.sleep(PAUSE_SECONDS)

    def increment(self, client):
        self.unknown_counts += 1
        self.counts.append(client("INCR", f"counter:{self.node}"))
        self.unknown_counts -= 1

    def transfer(self, client):
        number = len(self.transfers) + len(self.unknown_transfers)
        client("MULTI")
        client("DECR", "account:bank")
        client("INCR", f"account:{self.node}")
        client("RPUSH", f"entries:{self.node}", number)
        self.unknown_transfers.append(number)
        if client("EXEC") is not None:
            self.transfers.append(self.unknown_transfers.pop())

    def check(self, client):
        """Checks one node's copy of the data. Returns the balance of this writer's account."""
        assert self.counts == sorted(set(self.counts)), "the counter went back"
        count = int(client("GET", f"counter:{self.node}"))
        assert self.counts[-1] <= count <= len(self.counts) + self.unknown_counts, "an INCR was lost or doubled"
        entries = [int(entry) for entry in client("LRANGE", f"entries:{self.node}", 0, -1)]
        assert len(entries) == len(set(entries)), "a transfer was doubled"
        assert [entry for entry in entries if entry not in self.unknown_transfers] == self.transfers
        assert int(client("GET", f"account:{self.node}")) == len(entries), "a transfer was applied in part"
        return len(entries)


class Load:
    """One writer for each node, for the duration of a `with` block."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.stopping = threading.Event()
        self.writers = [Writer(cluster, node, self.stopping) for node in IDS]

    def __enter__(self):
        for writer in self.writers:
            writer.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for writer in self.writers:
            writer.join()

    def wait_for_progress(self):
        goals = [(writer, len(writer.transfers) + WRITES_PER_STEP) for writer in self.writers]
        wait_for(lambda: all(len(writer.transfers) >= goal for writer, goal in goals), "writes through all nodes")

    def check(self):
        for node in IDS:
            self.cluster.wait_until_current(node)
            client = self.cluster.client(node)
            client("READONLY")
            assert sum(writer.check(client) for writer in self.writers) == -int(client("GET", "account:bank"))

    def summary(self):
        acknowledged = sum(len(writer.counts) + len(writer.transfers) for writer in self.writers)
        unknown = sum(writer.unknown_counts + len(writer.unknown_transfers) for writer in self.writers)
        return f"{acknowledged} acknowledged writes, none lost or doubled; {unknown} failed or had an unknown outcome"
