"""The table of client libraries."""

import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import ledgers
from deployment import Deployment, Route
from failover.packages import install
from servers import target_directory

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
    # How many bookings it may have popped, but not received, when its node is killed.
    pops_in_flight_max: int = 0
    # It fails the command that finds its connection closed, instead of sending it on a new one.
    fails_at_close: bool = False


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
    Library("phpredis", ("php", PROGRAMS / "sessions.php"), read_ledger=ledgers.from_session, processes=2),
    # Each of its ten threads waits in BRPOP.
    Library("Sidekiq", ("ruby", PROGRAMS / "jobs.rb"), read_ledger=ledgers.from_jobs, pops_in_flight_max=10),
]


def prepare() -> dict[str, str]:
    """Installs and compiles what Debian's packages do not provide. Returns the environment of the programs."""
    packages = install()
    go = {"GO111MODULE": "off", "GOPATH": "/usr/share/gocode", "GOCACHE": str(_GO_PROGRAM.with_name("go-cache"))}
    subprocess.run(["go", "build", "-o", _GO_PROGRAM, PROGRAMS / "go_redis.go"], env=os.environ | go, check=True)
    return os.environ | {"PYTHONPATH": str(packages / "python"), "NODE_PATH": str(packages / "node_modules")}
