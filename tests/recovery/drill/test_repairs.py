"""The runbooks "Dead node" and "Damaged disk" under load, with the mistakes of a tired operator: a step is done twice, on the
wrong node, or its flag stays. Each ends with the right data or a clear refusal."""

import copy
import hashlib
import shutil

import pytest
from servers.group import STABLE
from servers.polling import wait_for
from servers.resp3 import ReplyError

from .scene import destroy, start

pytestmark = pytest.mark.long

SELF_REPAIR = ("--holdfast-self-repair", "yes", "--holdfast-self-repairs-per-day", "10")


class Repair:
    """One node of one group is the victim."""

    def __init__(self, drill):
        self.deployment, self.ledger, self.group = drill.deployment, drill.ledger, drill.group
        self.victim, self.bystander, self.third = drill.chance.sample(self.group.nodes, 3)
        self.ledger.await_transfers(20)

    def replace_by_hand(self):
        victim, bystander = self.victim, self.bystander
        start(victim, "--rejoin")
        victim.kill()
        victim.start()
        self.refused("it still has its data directory", "REPLACE", bystander.id, bystander.member_address)
        self.refused(f"this is node {victim.id}", "REPLACE", bystander.id, victim.member_address)
        self.group.leader().call("RAFT", "REPLACE", victim.id, victim.member_address)
        self.refused("it still has its data directory", "REPLACE", victim.id, victim.member_address)
        identity = (victim.directory / "identity").read_text()
        victim.kill()
        victim.start()
        assert (victim.directory / "identity").read_text() == identity
        self.await_votes()

    def refused(self, reason, *words):
        def answer():
            try:
                reply = self.group.leader().call("RAFT", *words)
            except ReplyError as error:
                return reason in str(error)
            raise AssertionError(f"RAFT {words} is not refused: {reply}")

        wait_for(answer, f"the refusal {reason!r}")

    def await_votes(self):
        """Waits until the victim votes and has a write that was made after this call began."""
        marker = len(self.ledger.transfers)

        def votes():
            committed = int(self.group.leader().info()["raft_committed_index"])
            own = self.victim.info()
            is_current = int(own["raft_applied_index"] or 0) >= committed and len(self.ledger.transfers) > marker
            return is_current and own["raft_voters"] == "1,2,3" and not own["self_repair_running"]

        wait_for(votes, "the node votes again")

    def audit(self):
        if len(self.deployment.groups) > 1:
            self.deployment.await_no_failed_node(self.deployment.groups)
        # The quorum now depends on the replacement.
        self.group.others(self.victim)[0].kill()
        self.ledger.await_transfers(20)
        self.ledger.stop()
        assert self.ledger.audit() == ([], set())


@pytest.fixture
def repair(start_drill):
    return Repair(start_drill(*SELF_REPAIR))


@pytest.fixture
def manual(start_drill):
    """Without self-repair."""
    return Repair(start_drill(*STABLE))


def test_dead_node_twice(repair):
    """The disk is emptied again during the repair, the node is started twice, and the manual command follows."""
    victim = repair.victim

    def is_added():
        """The leader's answer is logged, but it can get lost. The node stops asking once it has entries."""
        return "the cluster has added this node" in victim.log_path.read_text() or int(victim.info()["raft_applied_index"] or 0)

    destroy([victim])
    victim.start()
    wait_for(is_added, "the cluster to add the node")
    destroy([victim])
    victim.start()
    assert "in use" in refusal(copy.copy(victim))
    repair.await_votes()
    repair.refused("still has its data directory", "REPLACE", victim.id, victim.member_address)
    repair.audit()


def test_dead_node_with_wrong_disk_and_id(repair):
    """The replacement gets a copy of another node's disk, and then that node's id."""
    destroy([repair.victim])
    repair.bystander.kill()
    shutil.copytree(repair.bystander.directory, repair.victim.directory, dirs_exist_ok=True)
    repair.bystander.start()
    before = contents(repair.victim.directory)
    assert f"belongs to node {repair.bystander.id}" in refusal(repair.victim)
    assert contents(repair.victim.directory) == before
    destroy([repair.victim])
    own = repair.victim.extra
    listed = f"{repair.bystander.id}={repair.victim.member_address} {repair.third.id}={repair.third.member_address}"
    start(repair.victim, "--node-id", str(repair.bystander.id), "--cluster", listed)
    repair.victim.await_log("a member with its `node-id` still answers")
    destroy([repair.victim])
    repair.victim.extra = own
    repair.victim.start()
    repair.await_votes()
    repair.audit()


def test_dead_node_from_a_copy(repair):
    """The node is restored from a copy of its directory, and that copy is put back once more after the repair."""
    repair.victim = repair.group.followers()[0]
    old = repair.victim.directory.with_name("copy")
    repair.victim.kill()
    shutil.copytree(repair.victim.directory, old)
    repair.group.restart(repair.victim)
    for _ in range(2):
        repair.ledger.await_transfers(20)
        wait_for(lambda: repair.victim.call("WAITAOF", 0, 2, 1000)[1] == 2, "the node has acknowledged more than the copy holds")
        destroy([repair.victim])
        shutil.copytree(old, repair.victim.directory, dirs_exist_ok=True)
        repair.victim.launch()
        repair.await_votes()
    repair.audit()


def test_damaged_disk_with_flags_left(repair):
    """Each flag stays in the service file through the next damage."""
    for flags in ((), ("--accept-data-loss",), ("--rejoin",), ()):
        damage(repair.victim)
        repair.victim.extra += flags
        repair.victim.launch()
        if flags == ("--accept-data-loss",):
            assert repair.victim.process.wait() == 1 and "is for a single node" in repair.victim.log_tail()
            repair.victim.extra = repair.victim.extra[:-1]
            repair.victim.launch()
        repair.await_votes()
    # Only --rejoin's folder is the operator's to delete.
    wait_for(lambda: len(list(repair.victim.directory.glob("set-aside-*"))) == 1, "the old files are deleted")
    repair.audit()


def test_damaged_disk_and_wrong_node_emptied(repair):
    """The operator sets a healthy node's files aside in place of the damaged one's, and then puts them back."""
    damage(repair.victim)
    before = contents(repair.victim.directory / "wal")
    repair.bystander.kill()
    own = repair.bystander.extra
    start(repair.bystander, "--rejoin")
    repair.victim.launch()
    repair.victim.await_log("has asked to be replaced")
    wait_for(lambda: repair.third.info()["raft_quorum"] == "0", "the survivor refuses commands")
    assert contents(repair.victim.directory / "wal") == before
    repair.bystander.kill()
    [folder] = repair.bystander.directory.glob("set-aside-*")
    kept = folder.rename(repair.group.directory / "kept")
    shutil.rmtree(repair.bystander.directory)
    kept.rename(repair.bystander.directory)
    repair.bystander.extra = own
    repair.bystander.start()
    repair.await_votes()
    repair.audit()


def test_manual_dead_node(manual):
    destroy([manual.victim])
    manual.replace_by_hand()
    manual.audit()


def test_manual_damaged_disk(manual):
    damage(manual.victim)
    before = contents(manual.victim.directory / "wal")
    for _ in range(2):
        assert "nothing was changed" in refusal(manual.victim)
    assert contents(manual.victim.directory / "wal") == before
    manual.replace_by_hand()
    manual.audit()


def damage(node):
    """Overwrites the header of every segment."""
    node.kill()
    for segment in (node.directory / "wal").glob("*.seg"):
        with segment.open("r+b") as file:
            file.write(b"X" * 4096)


def contents(folder):
    """A kill can leave a segment that was still being prepared. It has no records, and a start deletes it."""
    paths = (path for path in folder.rglob("*") if path.is_file() and not path.match("wal/*.tmp"))
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in paths}


def refusal(node):
    """Starts a node that must exit. Returns what it has logged."""
    logged_bytes = node.log_path.stat().st_size
    assert node.launch().process.wait() == 1, node.log_tail()
    return node.log_path.read_bytes()[logged_bytes:].decode()
