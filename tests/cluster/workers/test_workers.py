"""Kills and rolling restarts of three nodes under real client libraries and job workers, at default settings.

Each node has its own redis-py, ioredis and node-redis clients, and Celery, RQ and BullMQ workers. They leave just
before their node is stopped, so they are always clients of a survivor: they must see no error, no worker may exit,
and every job runs once. A subscriber is closed once by each kill, and may miss messages only then. Other clients find
the leader through Sentinel and stay on it while it is stopped. With ONCE they must see no double in a kill, and
without it no error and no double in a restart.
"""

import contextlib
import functools
import statistics
import time

import pytest
import redis
from servers.group import Group
from servers.polling import wait_for

from .applications import Launcher, Tally

# A stopping node closes a connection in the middle of its client's pause. If either waits that long for a core, the
# close crosses the next command, which then fails without having run.
pytestmark = pytest.mark.alone

# How long all clients run on a complete cluster before the next node is stopped.
CALM_SECONDS = 0.5
RECOVERY_SECONDS_MAX = 60


@pytest.mark.parametrize("rounds", [2, pytest.param(20, marks=pytest.mark.long)])
def test_clients_and_workers_survive_kills_and_rolling_restarts(server, rounds):
    with Group(server) as cluster, contextlib.closing(Launcher(cluster)) as launcher:
        trial = Trial(cluster, launcher)
        trial.kills(rounds)
        trial.restarts(rounds)
        trial.finish()


class Trial:
    """A cluster with applications on every node."""

    def __init__(self, cluster, launcher):
        self.cluster, self.launcher, self.tally = cluster, launcher, Tally()
        self.pinned = {node: launcher.pinned(node) for node in cluster.nodes}
        for application in self.pinned.values():
            application.await_ready()

    def kills(self, rounds):
        """Kills the leader, and starts it again once the others accept writes."""
        with self.cluster.nodes[0].redis_py() as client:
            assert "once" in {name.lower() for name in client.command_list()}
        seconds = []
        with self._roaming("once"):
            for number in range(1, rounds + 1):
                leader = self.cluster.leader()
                with self._replaced(leader):
                    seconds.append(self._kill(leader))
                print(f"kill {number}: node {leader.id}, next write after {seconds[-1]:.2f} s")
        print(f"from kill to next write: median {statistics.median(seconds):.2f} s, worst {max(seconds):.2f} s")

    def restarts(self, rounds):
        """Restarts every node with SIGTERM, the leader first, so that most stops transfer leadership."""
        with self._roaming("sentinel"):
            for number in range(1, rounds + 1):
                waiting, seconds = list(self.cluster.nodes), []
                while waiting:
                    leader = self.cluster.leader()
                    node = leader if leader in waiting else waiting[0]
                    waiting.remove(node)
                    with self._replaced(node):
                        began = time.monotonic()
                        assert node.stop() == 0
                        seconds.append(time.monotonic() - began)
                print(f"rolling restart {number}: the slowest node stopped in {max(seconds):.2f} s")

    def finish(self):
        """Ends the remaining applications, and checks the reports of all."""
        for application in self.pinned.values():
            application.finish(self.tally)
        self.tally.check()

    def _kill(self, leader):
        """Returns the seconds until a survivor has acknowledged a write."""
        with self.cluster.others(leader)[0].redis_py() as client:

            def await_write():
                write = functools.partial(client.set, "after-kill", leader.id)
                wait_for(write, "a write", RECOVERY_SECONDS_MAX, tolerated=redis.RedisError, pause_seconds=0.01)

            with contextlib.ExitStack() as stack:
                for application in self.pinned.values():
                    stack.enter_context(application.celery_resting())
                await_write()
                began = time.monotonic()
                leader.kill()
            for application in self.pinned.values():
                application.crashes += 1
            await_write()
            return time.monotonic() - began

    @contextlib.contextmanager
    def _replaced(self, node):
        """The body stops the node. Its application leaves before that, and a new one starts afterwards."""
        self.pinned.pop(node).finish(self.tally)
        yield
        self.cluster.restart(node)
        self.pinned[node] = self.launcher.pinned(node)
        self.pinned[node].await_ready()
        time.sleep(CALM_SECONDS)

    @contextlib.contextmanager
    def _roaming(self, mode):
        application = self.launcher.roaming(mode)
        application.await_ready()
        yield
        application.finish(self.tally)
