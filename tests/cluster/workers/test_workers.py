"""Kills and rolling restarts of three nodes under real client libraries and job workers, at default settings.

    python3 tests/failover                  20 kills of the leader, then 20 rolling restarts
    python3 tests/failover --rounds 2       the short run of CI
    python3 tests/failover --part kills     one part: kills, restarts

Each node has its own redis-py, ioredis and node-redis clients, and Celery, RQ and BullMQ workers. They leave just
before their node is stopped, so they are always clients of a survivor: they must see no error, no worker may exit,
and every job runs once. A subscriber is closed once by each kill, and may miss messages only then. Other clients find
the leader through Sentinel and stay on it while it is stopped. With ONCE they must see no double in a kill, and
without it no error and no double in a restart.

Exit status: 0 all is well, 1 a check failed, 2 a tool is missing.
"""

import argparse
import contextlib
import functools
import pathlib
import shutil
import statistics
import sys
import time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(1, str(TESTS))

import redis
from applications import Launcher, Tally
from packages import install
from servers import target_directory
from servers.group import Group
from servers.polling import wait_for

# How long all clients run on a complete cluster before the next node is stopped.
CALM_SECONDS = 0.5
RECOVERY_SECONDS_MAX = 60


def main():
    """Runs the parts that were asked for, and prints the counts."""
    options = arguments()
    if not (shutil.which("node") and shutil.which("npm")):
        print("!!! MISSING: node 20 or npm (Debian packages: nodejs npm)", file=sys.stderr)
        return 2
    packages = install()
    tally = Tally()
    with Group(options.server) as cluster, contextlib.closing(Launcher(cluster, packages, options.pause_ms)) as launcher:
        trial = Trial(cluster, launcher, tally)
        if options.part in (None, "kills"):
            trial.kills(options.rounds)
        if options.part in (None, "restarts"):
            trial.restarts(options.rounds)
        trial.finish()
        tally.print()
        cluster.is_kept = options.keep or bool(tally.failures)
    return 1 if tally.failures else 0


def arguments():
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--part", choices=["kills", "restarts"])
    parser.add_argument("--rounds", type=int, default=20, help="how many kills, and how many rolling restarts")
    parser.add_argument("--pause-ms", type=int, default=25, help="the pause between two writes of a client")
    parser.add_argument("--keep", action="store_true", help="keep data and logs")
    return parser.parse_args()


class Trial:
    """A cluster with applications on every node."""

    def __init__(self, cluster, launcher, tally):
        self.cluster, self.launcher, self.tally = cluster, launcher, tally
        self.pinned = {node: launcher.pinned(node) for node in cluster.nodes}
        for application in self.pinned.values():
            application.await_ready()

    def kills(self, rounds):
        """Kills the leader, and starts it again once the others accept writes."""
        with self.cluster.nodes[0].redis_py() as client:
            has_once = "once" in {name.lower() for name in client.command_list()}
        if not has_once:
            self.tally.fail("ONCE", "the server does not have this command")
        seconds = []
        with self._roaming("once") if has_once else contextlib.nullcontext():
            for number in range(1, rounds + 1):
                leader = self.cluster.leader()
                with self._replaced(leader):
                    seconds.append(self._kill(leader))
                print(f"kill {number}: node {leader.id}, next write after {seconds[-1]:.2f} s", flush=True)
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
                        if (status := node.stop()) != 0:
                            self.tally.fail(f"node {node.id}", f"exit status {status} after SIGTERM")
                        seconds.append(time.monotonic() - began)
                print(f"rolling restart {number}: the slowest node stopped in {max(seconds):.2f} s", flush=True)

    def finish(self):
        """Ends and checks the remaining applications."""
        for application in self.pinned.values():
            application.finish(self.tally)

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


if __name__ == "__main__":
    sys.exit(main())
