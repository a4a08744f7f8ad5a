"""A source of each kind, Holdfast, and `holdfast-doctor migrate` between them."""

import contextlib
import itertools
import subprocess

from servers.background import in_background
from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

from .deployments import BANKS, HOST, await_link, leader_of

KINDS = ("primary", "sentinel", "cluster")
NOT_DONE = 4
REFUSALS = (OSError, ReplyError)


class Move:
    """`masters` take the writes. `login` and the server `entry` make up the source's URL."""

    def __init__(self, doctor, directory, sources, kind, nodes):
        self.doctor, self.directory, self.nodes, self.kind = doctor, directory, nodes, kind
        self.replicas, self.sentinels, self.login = [], [], ""
        if kind == "cluster":
            *self.masters, spare = sources.cluster(1)
            spare.call("CLUSTER", "REPLICATE", self.masters[0].call("CLUSTER", "MYID"))
            await_link(spare)
            self.replicas = [spare]
        else:
            self.masters = [sources.server()]
        if kind == "sentinel":
            self.sentinels = [sources.sentinel(self.masters[0], 0) for _ in range(2)]
            self.await_sentinels()
        self.entry = (self.sentinels or self.masters)[0]

    def await_sentinels(self):
        wait_for(lambda: all(len(it.call("SENTINEL", "SENTINELS", "old")) == 1 for it in self.sentinels), "the Sentinels to meet")

    def start(self, *flags):
        urls = [f"redis://{self.login}{self.entry.address}", f"redis://{self.nodes[-1].address}"]
        command = [self.doctor, "migrate", *urls, "--rechecks", "20", "--recheck-interval", "50ms", *flags]
        # A background job inherits an ignored SIGINT, and the doctor would keep it so.
        command = ["env", "--default-signal=INT", *command]
        return subprocess.Popen(command, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def attempt(self, *flags):
        """Returns the exit status and the output."""
        with self.start(*flags) as process:
            output = process.stdout.read()
        print(output)
        return process.returncode, output

    def run(self, *flags, status=0):
        found, output = self.attempt(*flags)
        assert found == status, output
        return output

    def state(self):
        return leader_of(self.nodes).info()["holdfast_copy_state"]


class Writer:
    """Offers every write to both sides, so it notices if both take them. No id is offered twice."""

    def __init__(self, move):
        self.masters, self.nodes = dict(zip(BANKS, itertools.cycle(move.masters))), move.nodes
        self.acknowledged = {bank: set() for bank in BANKS}
        # The side of each acknowledgement.
        self.sides = []
        # Before the copy, Holdfast is an empty primary like any other.
        self.knows_holdfast = False

    def running(self):
        return in_background(self._write)

    def _write(self, stopped):
        for number, bank in enumerate(itertools.cycle(BANKS)):
            node = self.nodes[number % len(self.nodes)]
            self._offer("source", self.masters[bank], bank, f"s{number}")
            with contextlib.suppress(*REFUSALS):
                self.knows_holdfast = self.knows_holdfast or all(it.info()["holdfast_copy_state"] != "none" for it in self.nodes)
            if self.knows_holdfast:
                self._offer("holdfast", node, bank, f"h{number}")
            if stopped.wait(0.01):
                return

    def _offer(self, side, server, bank, name):
        with contextlib.suppress(*REFUSALS), Client(server.port, timeout=2) as client:
            client("SET", bank + name, 1)
            self.acknowledged[bank].add(bank + name)
            self.sides.append(side)

    def advance(self, side):
        count = len(self.sides)
        wait_for(lambda: self.sides[count:].count(side) >= len(BANKS), f"writes at {side}")

    def audit(self, server, *sides):
        """The sides took writes in this order, and the server has them all."""
        assert tuple(side for side, _ in itertools.groupby(self.sides)) == sides
        assert set().union(*self.acknowledged.values()) <= set(server.call("KEYS", "*"))


def announce(node, port):
    node.call("CONFIG", "SET", "replica-announce-ip", HOST, "replica-announce-port", port)
