import itertools
import json
import shutil

import pytest
from servers.group import Group, Node
from servers.polling import wait_for

from .editable import EditableWallet
from .wallet import RECORDED, RECORDED_OPTIONS, Wallet

INTACT = ("later", "whole", "secret", "seen", "slow", "tiny", "long", "rewound")
_numbers = itertools.count()


@pytest.fixture(scope="module")
def shared_node(server):
    """Its ports are above those of `start_group`."""
    with Group(server, [10]) as group:
        yield group.leader()


@pytest.fixture(scope="module")
def shared_redis():
    with Node("redis-server", 11, mode="volatile") as redis:
        yield redis


@pytest.fixture
def editable(server, doctor, files, shared_redis):
    with Node(server, 9) as node:
        yield EditableWallet(doctor, files, node, shared_redis).fill()


@pytest.fixture
def recorded(server, doctor, files):
    """Gives a ledger of `record.py` by its name, with its `node` and the recorded `facts`."""
    shutil.unpack_archive(RECORDED, files, filter="data")
    with Node(server, 9, RECORDED_OPTIONS, directory=files / "node") as node:
        wait_for(lambda: node.call("RAFT", "UPGRADE"), "RAFT UPGRADE")
        wait_for(lambda: all(node.call("GETRANGE", name, 1, 7) == "LEDGER2" for name in INTACT), "the conversion")

        def find(name):
            wallet = Wallet(doctor, files, node.call, f"redis://{node.address}", name)
            wallet.node, wallet.facts = node, json.loads((files / "facts.json").read_text())
            return wallet

        yield find


@pytest.fixture
def wallet_at(doctor, files):
    """Makes a filled ledger at a node."""

    def make(node, name="wallet", call=None):
        return Wallet(doctor, files, call or node.call, f"redis://{node.address}", name).fill()

    return make


@pytest.fixture
def wallet(wallet_at, shared_node):
    return wallet_at(shared_node, f"wallet-{next(_numbers)}")
