"""Several clients spread over three nodes, and the same clients on one redis-server: all replies must agree.

A round (`steps.py`) is a seeded sequence of pipelines, transactions, blocking commands, pub/sub, protocol changes and
closes. In between, and with commands in flight, leadership is transferred or the leader is killed. The data commands
and their comparison are those of `tests/compat/differential`.
"""

import contextlib
import random

import pytest
from servers import Server, flavour_of
from servers.group import STABLE, Group

from .steps import ClusterRound

_STEPS_SHOWN = 25
_OPTIONS = (
    # A busy machine must cause neither an election that the round has not planned nor a CLUSTERDOWN.
    *STABLE,
    *("--holdfast-leader-wait-ms", "60000"),
)


@pytest.fixture(scope="module")
def play(server):
    with Server(flavour_of("redis-server"), "volatile") as peer, Group(server, options=_OPTIONS) as cluster:

        def play(seed):
            with contextlib.closing(ClusterRound(cluster, peer.port, random.Random(seed))) as this:
                try:
                    this.play()
                except Exception:
                    cluster.is_kept = True
                    print(*this.trace[-_STEPS_SHOWN:], sep="\n")
                    # For the next round.
                    cluster.start()
                    raise
            assert all(node.alive() for node in cluster.nodes)
            print(dict(this.counts))

        yield play


@pytest.mark.parametrize("number", range(7))
def test_fixed_round(play, number):
    play(f"1-{number}")


@pytest.mark.long
@pytest.mark.parametrize("number", range(42))
def test_random_round(play, seed, number):
    play(f"{seed}-{number}")
