"""The table of client libraries."""

import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cluster.workers.packages import environment_with_packages
from servers import target_directory
from servers.pinned import install_pinned

from . import ledgers
from .deployment import Deployment, Route

PROGRAMS = Path(__file__).resolve().parent / "programs"
_GO_PROGRAM = target_directory().resolve() / "proof" / "go_redis"


@dataclass(frozen=True)
class Library:
    """A program that makes bookings with one library, and what may be expected of it."""

    name: str
    command: tuple[str | Path, ...]
    routes: tuple[Route, ...] = tuple(Route)
    read_ledger: Callable[[Deployment, str], list[int]] = ledgers.from_list
    # How many processes share the ledger.
    processes: int = 1
    # It sends no write to a node that calls itself a replica.
    needs_balancer_port: bool = False
    # It has finished each booking before it begins the next, so its ledger is in order.
    is_sequential: bool = True
    # How many acknowledged bookings it may lose when its node is killed, as it would with Redis.
    losses_max: int = 0
    # It may exit or hang when its node is killed, as it would with Redis.
    needs_its_node: bool = False
    # It needs the packages of `programs/requirements.txt`, with an older redis-py.
    has_own_packages: bool = False
    # It fails the command that finds its connection closed, instead of sending it on a new one.
    fails_at_close: bool = False
    # Its worker queues a task again if its connection is closed before it has acknowledged that.
    repeats_at_close: bool = False
    # It subscribes, and reports `missed a message` if one was published while that connection was closed.
    subscribes: bool = False


def _arq(variant: str, routes: tuple[Route, ...]) -> Library:
    command = (sys.executable, PROGRAMS / "arq_jobs.py", variant)
    traits = {"is_sequential": False, "needs_its_node": True, "has_own_packages": True}
    return Library("arq", command, routes, ledgers.from_jobs, **traits)


LIBRARIES = [
    Library("redis-py", (sys.executable, PROGRAMS / "redis_py.py")),
    Library("ioredis", ("node", PROGRAMS / "node.js", "ioredis")),
    Library("node-redis", ("node", PROGRAMS / "node.js", "node-redis")),
    Library(
        "valkey-glide",
        (sys.executable, PROGRAMS / "valkey_glide.py"),
        routes=(Route.FOLLOWER, Route.HAPROXY),
        needs_balancer_port=True,
    ),
    # Debian has version 5, which neither checks a pooled connection nor resends a transaction.
    Library("go-redis", (_GO_PROGRAM,), fails_at_close=True),
    Library(
        "phpredis",
        ("php", PROGRAMS / "sessions.php"),
        read_ledger=ledgers.from_php_session,
        processes=2,
        is_sequential=False,
    ),
    # It answers HTTP 200 although the save fails.
    Library(
        "express-session",
        ("node", PROGRAMS / "node.js", "express-session"),
        routes=(Route.FOLLOWER, Route.HAPROXY),
        read_ledger=ledgers.from_express_session,
        losses_max=1,
    ),
    # Each of its ten threads waits in BRPOP.
    Library("Sidekiq", ("ruby", PROGRAMS / "jobs.rb"), read_ledger=ledgers.from_jobs, is_sequential=False, losses_max=10),
    Library(
        "Celery",
        (sys.executable, PROGRAMS / "celery_results.py"),
        routes=(Route.FOLLOWER, Route.SENTINEL),
        read_ledger=ledgers.from_jobs,
        needs_its_node=True,
        fails_at_close=True,
        repeats_at_close=True,
        subscribes=True,
    ),
    _arq("default", (Route.FOLLOWER,)),
    # By default its worker exits if it takes a pooled connection at the moment when a stopping node closes it.
    _arq("retrying", (Route.HAPROXY,)),
]


def prepare() -> dict[Library, dict[str, str]]:
    """Installs and compiles what Debian's packages do not provide. Returns the environment of each program."""
    go = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": str(_GO_PROGRAM.with_name("go-cache"))}
    subprocess.run(["go", "build", "-o", _GO_PROGRAM, PROGRAMS / "go_redis.go"], env=os.environ | go, check=True)
    shared = environment_with_packages()
    own = shared | {"PYTHONPATH": str(install_pinned("clients", PROGRAMS) / "python")}
    return {library: own if library.has_own_packages else shared for library in LIBRARIES}
