"""Three nodes with the Kubernetes manifest's settings go through every job whose cost could grow with their data.

Balances must end exact, and resident memory must stay near maxmemory. `pytest -s` shows each step's peak resident memory and
longest pause. At another size than 900 MB, maxmemory is scaled with the data.
"""

import contextlib
import time

import pytest
from recovery import doctor
from servers.shards import Node, wait_for

from . import events
from .gauges import Gauges
from .ledger import Ledger
from .shapes import SHAPES, open_accounts

pytestmark = pytest.mark.alone

MIB = 1 << 20
FULL_DATA_BYTES = 900_000_000
FULL_MAXMEMORY_BYTES = 1 << 30
# A node may use this much of maxmemory, plus the program and buffers, which do not grow with the data.
RESIDENT_RATIO_MAX = 1.3
BUFFERS_BYTES = 80 * MIB


class Rehearsal:
    """One shape at one size."""

    def __init__(self, shape, megabytes):
        self.shape, self.data_bytes, self.oversized_steps = shape, megabytes * 1_000_000, []
        self.maxmemory = FULL_MAXMEMORY_BYTES * self.data_bytes // FULL_DATA_BYTES
        self.options = ("--holdfast-compatibility", "8", "--maxmemory", str(self.maxmemory))

    def fill(self, node):
        SHAPES[self.shape](node.port, self.data_bytes)

    @contextlib.contextmanager
    def step(self, name, nodes):
        """Measures the block, and prints one line."""
        began = time.monotonic()
        with Gauges(nodes) as gauges:
            yield
            assert all(map(Node.alive, nodes)), "a node has exited"
            wait_for(lambda: gauges.pause_seconds > 0, "a measurement")
        resident = gauges.resident_bytes
        assert resident > self.data_bytes / 2, "nothing was measured"
        print(
            f"{self.shape:8} {name:14} {resident / MIB:5.0f} MiB, {resident / self.maxmemory:.2f} of maxmemory;"
            f" pause {gauges.pause_seconds * 1000:4.0f} ms; took {time.monotonic() - began:.0f} s"
        )
        if resident > RESIDENT_RATIO_MAX * self.maxmemory + BUFFERS_BYTES:
            self.oversized_steps.append(name)


@pytest.fixture(autouse=True)
def backup(files, monkeypatch):
    """The location of an encrypted backup, which nodes can import."""
    doctor.run("keygen", "--output", files / "backup.key")
    monkeypatch.setenv("HOLDFAST_BACKUP_KEY_FILE", str(files / "backup.key"))
    monkeypatch.setenv("PATH", doctor.search_path())
    return files / "backup"


def finish_backup(leader, backup):
    """Backs up all that the leader holds, and returns its digest."""
    digest = events.slow_call(leader, "DEBUG", "DIGEST")
    doctor.run("backup", leader.directory, "--to", backup)
    return digest


@pytest.mark.parametrize(
    ("shape", "megabytes"), [("sessions", 90), *(pytest.param(shape, 900, marks=pytest.mark.long) for shape in SHAPES)]
)
def test_every_job_keeps_the_balances_and_the_memory_limit(start_deployment, backup, shape, megabytes):
    rehearsal = Rehearsal(shape, megabytes)
    deployment = start_deployment(2, *rehearsal.options)
    group, target = deployment.groups
    with rehearsal.step("fill", group.nodes):
        open_accounts(group.leader().port)
        rehearsal.fill(group.leader())
        events.await_current(group)
    ledger = Ledger(deployment)
    for name, event in (
        ("snapshots", events.take_snapshots),
        ("deposed leader", events.depose_leader),
        ("replaced node", events.replace_node),
    ):
        with rehearsal.step(name, group.nodes), ledger.running():
            event(deployment)
        ledger.check()
    with ledger.running():
        doctor.run("backup", group.leader().directory, "--to", backup)
    digest = finish_backup(group.leader(), backup)
    with rehearsal.step("lost cluster", group.nodes):
        events.recover(group.nodes, backup)
        events.await_current(group)
    ledger.check()
    assert events.slow_call(group.leader(), "DEBUG", "DIGEST") == digest
    other_keys_count = group.leader().call("DBSIZE") - ledger.transfers_count
    deployment.set_mode("strict")
    deployment.add([target], "NOREBALANCE")
    with rehearsal.step("slot move", deployment.nodes), ledger.running():
        events.move_slots(deployment)
    ledger.check()
    left, moved = (shard.leader().call("DBSIZE") for shard in deployment.groups)
    assert left < moved and left + moved == other_keys_count + ledger.transfers_count
    assert rehearsal.oversized_steps == []


@pytest.mark.long
def test_a_journal_of_3_gb_returns_from_its_backup_in_both_ways(server, backup):
    rehearsal = Rehearsal("journal", 3000)
    with Node(server, 0, rehearsal.options) as node:
        wait_for(lambda: node.call("DBSIZE") == 0, "the node")
        with rehearsal.step("fill", [node]):
            rehearsal.fill(node)
        digest = finish_backup(node, backup)
        with rehearsal.step("--import", [node]):
            events.recover([node], backup)
        assert events.slow_call(node, "DEBUG", "DIGEST") == digest
        events.start_empty(node)
        wait_for(lambda: node.call("DBSIZE") == 0, "the empty node")
        with rehearsal.step("restore --into", [node]):
            doctor.run("restore", backup, "--into", f"redis://{node.address}")
        assert events.slow_call(node, "DEBUG", "DIGEST") == digest
    assert rehearsal.oversized_steps == []
