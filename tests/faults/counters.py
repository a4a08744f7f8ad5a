"""Counters that must equal their acknowledgements exactly, where the history checker allows for unknown outcomes.

Callers: `runs.py` counts with ONCE during random faults, and `__main__.py` runs the scenario.
"""

import random
import threading
import time

from clients import CALL_SECONDS_MAX
from cluster import PORT
from failovers import FAULTS, wait_for_all
from failures import Stuck, Wrong, require
from link import Link, LinkBroken, Refused
from scenarios import SECONDS_MAX
from servers.polling import wait_for

# Longer than any jump of a clock, so that no record expires before its retry.
_ONCE_TTL_MS = 10 * 365 * 86_400_000
_PAUSE_SECONDS = 0.01
_LAST_RETRY_SECONDS_MAX = 30


class Counter(threading.Thread):
    """Increments its own key until `finish`. Every reply must be the number of acknowledgements."""

    def __init__(self, key):
        super().__init__(daemon=True)
        self.key, self.acknowledged, self.findings = key, 0, []
        self._is_stopping = threading.Event()

    def run(self):
        """Ends at the first finding."""
        while not self.findings and not self._is_stopping.is_set():
            try:
                value = self._increment()
            except (Refused, LinkBroken) as error:
                self.findings.append(Stuck(f"{self.key}: {error}"))
                return
            self.acknowledged += 1
            if value != self.acknowledged:
                self.findings.append(Wrong(f"{self.key} is {value} after {self.acknowledged} acknowledgements"))

    def finish(self):
        """Returns the findings, once the increment that is under way has been acknowledged."""
        self._is_stopping.set()
        self.join(_LAST_RETRY_SECONDS_MAX)
        return [Stuck(f"{self.key}: the last increment gets no reply")] if self.is_alive() else self.findings


class RetryingCounter(Counter):
    """Repeats each increment with ONCE, at one node after another, until it is acknowledged."""

    def __init__(self, number, cluster, seed):
        super().__init__(f"once:{number}")
        self._hosts, self._random = [node.host for node in cluster.nodes], random.Random(f"{seed}-once-{number}")
        self._link = None
        self.retries_count = 0

    def _increment(self):
        while True:
            time.sleep(_PAUSE_SECONDS)
            try:
                self._link = self._link or Link(self._random.choice(self._hosts), PORT, CALL_SECONDS_MAX)
                return self._link.call("ONCE", f"{self.key}:{self.acknowledged}", _ONCE_TTL_MS, "INCR", self.key)
            except (Refused, LinkBroken):
                self.retries_count += 1
                if self._link:
                    self._link.close()
                self._link = None


class PlainCounter(Counter):
    """Sends INCR on one connection, and never repeats it."""

    def __init__(self, key, link):
        super().__init__(key)
        self._link = link

    def _increment(self):
        return self._link.call("INCR", self.key)


def clients_of_survivors_see_no_error_and_no_double(cluster):
    """The leader is killed, paused or cut off while increments are in flight at both followers."""
    for name, fault in FAULTS.items():
        wait_for_all(cluster)
        _count_through(cluster, name, fault)
        cluster.network.heal()
        for node in cluster.nodes:
            node.go_on()
        cluster.start()


def _count_through(cluster, name, fault):
    old = cluster.leader(SECONDS_MAX)
    links = [Link(node.host, PORT, SECONDS_MAX) for node in cluster.nodes * 2 if node is not old]
    counters = [PlainCounter(f"{name}:{number}", link) for number, link in enumerate(links)]
    for counter in counters:
        counter.start()
    _await_progress(counters)
    fault(cluster, old)
    _await_progress(counters)
    for finding in [finding for counter in counters for finding in counter.finish()]:
        raise finding
    for counter, link in zip(counters, links):
        with link:
            value = int(link.call("GET", counter.key))
        require(value == counter.acknowledged, f"{counter.key} is {value} after {counter.acknowledged} acknowledgements")


def _await_progress(counters):
    goals = {counter: counter.acknowledged + 20 for counter in counters}
    wait_for(lambda: all(it.findings or it.acknowledged >= goal for it, goal in goals.items()), "the counters", SECONDS_MAX)


SCENARIOS = (clients_of_survivors_see_no_error_and_no_double,)
