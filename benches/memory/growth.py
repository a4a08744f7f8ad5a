"""What growth adds to the waits, told apart from what the machine adds. Caller: `__main__.py`.

A shared machine stops for 10 ms now and then, so the longest wait of a minute may say little about the server. But the same keys in the
same order make a table grow at the same key each time. So the growth is run several times and cut into stretches of keys: a wait that the
server causes comes in the same stretch of each run, and survives the median. One that it causes at no fixed size does not; that shows as
more late stretches than under the same load without growth.

The keys come from 50 clients at once. One client gets 0.2 ms at a time whatever its commands cost; behind 50, what they cost adds up.
"""

import os
import statistics
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import turns
from probe import Probe
from rows import ROWS
from servers import Server
from servers.wire import Wire
from stops import awake

ROUNDS = 5
STRETCHES = 100
CLIENTS = 50
# Keys that the clients set together, before all wait for their replies.
_GROUP = 1000


@dataclass
class Waits:
    """The longest of each stretch of each run, in milliseconds."""

    runs: list

    def longest(self):
        """Of each run."""
        return [max(run) for run in self.runs]

    def recurring(self):
        """The largest median that a stretch has over the runs."""
        return max(map(statistics.median, zip(*self.runs)))

    def late_count(self):
        """How many stretches were above the limit, of all runs."""
        return sum(wait > turns.LIMIT_MS for run in self.runs for wait in run)


def _load(port, groups_by_stretch, probe):
    """Sets a group of keys for each number, with as little of this machine as it can."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    commands = list(ROWS[0].commands(_GROUP))
    each = _GROUP // CLIENTS
    clients = [(Wire(port), b"".join(commands[at : at + each])) for at in range(0, _GROUP, each)]
    for groups in groups_by_stretch:
        for group in groups:
            for wire, batch in clients:
                wire.link.sendall(batch.replace(b"key:0000000", b"key:%07d" % group))
            for wire, _ in clients:
                wire.run(b"", each)
        probe.end_stretch()


def run(flavour, grows, scale):
    """10 M SETs on a fresh server: for each stretch a client's longest wait, and the server's counter if it has one."""
    each = max(1, int(10 * turns.MEMBERS * scale) // _GROUP // STRETCHES)
    groups = [range(at * each, (at + 1) * each) if grows else [0] * each for at in range(STRETCHES)]
    with awake(), Server(flavour, mode="volatile" if flavour.volatile else "durable") as server:
        with Probe(server.port) as probe, ThreadPoolExecutor(1) as thread:
            thread.submit(_load, server.port, groups, probe).result()
    return probe.worst_by_stretch[:STRETCHES], probe.own_by_stretch[:STRETCHES]


def measure(flavour, scale=1.0):
    """`Waits` by whether the keyspace grows and by who measured them; the runs with and without growth alternate."""
    found = {}
    for number in range(1, ROUNDS + 1):
        for grows in (True, False):
            for source, waits in zip(("client", "counter"), run(flavour, grows, scale)):
                if None not in waits:
                    found.setdefault((grows, source), Waits([])).runs.append(waits)
        print(f"  {flavour.name}: round {number} of {ROUNDS}", flush=True)
    return found
