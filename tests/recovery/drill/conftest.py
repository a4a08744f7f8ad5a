import random

import pytest
from recovery import doctor

from .ledger import BuiltInLedger
from .scene import Drill


@pytest.fixture(params=range(3), ids="round{}".format)
def seed(seed, request):
    """Each drill runs three times. The seed picks the number of shards, the victims, the transfers and the pauses."""
    return seed + request.param


@pytest.fixture
def chance(seed):
    return random.Random(seed)


@pytest.fixture
def start_drill(start_deployment, stack, chance, seed, monkeypatch):
    """Starts one or two shards with these options, and a ledger on them."""
    monkeypatch.setenv("PATH", doctor.search_path())

    def start(*options, shards_count=None, ledger=BuiltInLedger):
        deployment = start_deployment(shards_count or chance.choice([1, 2]), *options)
        if deployment.groups[1:]:
            deployment.add(deployment.groups[1:])
        return Drill(deployment, stack.enter_context(ledger(deployment, seed)), chance)

    return start
