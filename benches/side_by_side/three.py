"""Three nodes on this machine beside three redis-servers, each a leader with two followers. Caller: `__main__.py`.

Redis's clients ask `WAIT 1 0` behind their writes, so that another server has them: it promises less than a
majority that has synced. Loads come from `pace` (benches/pace.rs), which can do that. Both sides' servers are
started afresh for each round; while one side is written to, the other is not there.
"""

import contextlib
import pathlib
import re
import subprocess
import sys
import time
from dataclasses import dataclass

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests" / "cluster"))

from load import Figures  # noqa: E402
from measure import Side, info  # noqa: E402
from nodes import Cluster  # noqa: E402
from report import rates  # noqa: E402
from servers import Server  # noqa: E402
from servers.generators import load_generator  # noqa: E402

_KEYS = 100_000
_SLICE_SECONDS = 0.5
_FOLLOWS_WITHIN_SECONDS = 30


@dataclass(frozen=True)
class ThreeRow:
    """A load for both trios, and the ratio that is required."""

    name: str
    clients: int
    pipeline: int
    required: float
    writes: int = 100

    def load(self):
        """In the words of `pace`."""
        return "--connections", self.clients, "--pipeline", self.pipeline, "--writes", self.writes


ROWS = [
    ThreeRow("three nodes SET 1x1", 1, 1, 1.1),
    ThreeRow("three nodes SET 50x1", 50, 1, 1.6),
    ThreeRow("three nodes SET 200x1", 200, 1, 1.4),
    ThreeRow("three nodes SET 50x16", 50, 16, 1.3),
    ThreeRow("three nodes GET 50x1", 50, 1, 0.95, writes=0),
]


def row(which, flavours, rounds, scale):
    """Alternates the trios; returns their sides."""
    pace = load_generator("pace")
    sides = [Side(flavour.name) for flavour in flavours]
    one_round = _write if which.writes else _read
    for _ in range(rounds):
        one_round(pace, which, flavours, sides, max(1.0, 8 * scale))
        so_far = [f"{rates(side):,.0f}" for side in sides]
        print(f"  {which.name}, medians so far: {' | '.join(so_far)}", file=sys.stderr, flush=True)
    return sides


def _write(pace, which, flavours, sides, seconds):
    for trio, side in zip(_trios(flavours, "durable"), sides, strict=True):
        wait_every = 0 if side is sides[-1] else which.pipeline
        with trio as port:
            load = (*which.load(), "--wait-every", wait_every)
            _warm(pace, port, load, seconds)
            side.figures.append(_run(pace, port, *load, "--seconds", seconds))


def _read(pace, which, flavours, sides, seconds):
    """Compared with a Redis that persists nothing. The two differ by less than the machine does within seconds: so they take short turns."""
    with contextlib.ExitStack() as stack:
        ports = [stack.enter_context(trio) for trio in _trios(flavours, "volatile")]
        for port in ports:
            _warm(pace, port, which.load(), seconds)
        for _ in range(round(seconds / _SLICE_SECONDS)):
            for port, side in zip(ports, sides, strict=True):
                side.figures.append(_run(pace, port, *which.load(), "--seconds", _SLICE_SECONDS))


def _trios(flavours, mode):
    return [*(_redis(peer, mode) for peer in flavours[:-1]), _holdfast(flavours[-1])]


def _warm(pace, port, load, seconds):
    _run(pace, port, "--part", "fill", "--pipeline", 16, "--connections", 8)
    _run(pace, port, *load, "--seconds", seconds / 8)


def _run(pace, port, *options):
    command = [str(word) for word in (pace, "--port", port, "--keys", _KEYS, *options)]
    text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    found = dict(re.findall(r"(\w+)=([\d.]+)", text))
    return Figures(*(float(found[name]) for name in ("rate", "p50", "p99", "p999", "longest")))


@contextlib.contextmanager
def _redis(flavour, mode):
    """A redis-server with two that replicate it; yields its port."""
    with Server(flavour, mode, ("--repl-diskless-sync-delay", "0")) as leader:
        follows = ("--replicaof", "127.0.0.1", str(leader.port))
        with Server(flavour, mode, follows), Server(flavour, mode, follows):
            deadline = time.monotonic() + _FOLLOWS_WITHIN_SECONDS
            while info(leader.port, "replication").get("connected_slaves") != "2" or "state=online" not in _last_slave(leader.port):
                assert time.monotonic() < deadline, "the replicas do not follow"
                time.sleep(0.1)
            yield leader.port


def _last_slave(port):
    return info(port, "replication").get("slave1", "")


@contextlib.contextmanager
def _holdfast(flavour):
    """Three nodes; yields the leader's port."""
    with Cluster(flavour.binary) as cluster:
        cluster.all_follow()
        yield cluster.ports[cluster.leader()]
