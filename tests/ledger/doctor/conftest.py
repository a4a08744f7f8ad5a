import contextlib
import itertools
import shutil

import pytest
from release.fixtures import unpack
from servers import temporary_directory
from servers.group import Group, Node
from servers.polling import wait_for

from .wallet import Wallet

_numbers = itertools.count()


@pytest.fixture(scope="module")
def shared_node(server):
    """Its ports are above those of `start_group`."""
    with Group(server, [10]) as group:
        yield group.leader()


@contextlib.contextmanager
def at_level_8(server, number):
    """An emptied node of release 0.7.0. Until RAFT UPGRADE, its ledgers have the old format, and any command can damage them."""
    folder = temporary_directory("level-8")
    unpack("release-0.7.0/single/node-1", folder)
    with Node(server, number, ("--holdfast-clock-ahead-max", "0"), directory=folder) as node:
        for rule in wait_for(lambda: node.call("CHANGES", "LIST"), "the data"):
            node.call("CHANGES", "DROP", rule["name"])
        node.call("FLUSHALL")
        assert node.info()["raft_format_level"] == "8"
        yield node
    shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture(scope="module")
def shared_old_node(server):
    with at_level_8(server, 11) as node:
        yield node


@pytest.fixture
def old_node(server):
    with at_level_8(server, 9) as node:
        yield node


@pytest.fixture
def old_wallet(wallet_at, shared_old_node):
    return wallet_at(shared_old_node, f"wallet-{next(_numbers)}")


@pytest.fixture
def wallet_at(doctor, files):
    """Makes a filled ledger at a node."""

    def make(node, name="wallet", call=None):
        return Wallet(doctor, files, call or node.call, f"redis://{node.address}", name).fill()

    return make


@pytest.fixture
def wallet(wallet_at, shared_node):
    return wallet_at(shared_node, f"wallet-{next(_numbers)}")
