"""The runbooks "Dead node" and "Damaged disk" under load, with the mistakes of a tired operator: a step is done twice, on the
wrong node, or its flag stays. Each ends with the right data or a clear refusal.

    python3 tests/drill/repairs.py [--server PATH] [--seed N] [--runs N]

Each seed picks the case, the number of shards and the victim.
"""

import argparse
import hashlib
import pathlib
import random
import shutil
import sys
from collections.abc import Callable

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from disasters import destroy, start
from ledger import Ledger
from servers import target_directory
from servers.group import Node
from servers.resp3 import ReplyError
from servers.shards import Deployment, wait_for

SELF_REPAIR = ("--holdfast-self-repair", "yes", "--holdfast-self-repairs-per-day", "10")


class Repair:
    """One node of one group is the victim."""

    def __init__(self, deployment: Deployment, ledger: Ledger, chance: random.Random) -> None:
        self.deployment, self.ledger = deployment, ledger
        self.group = chance.choice(deployment.groups)
        self.victim, self.bystander, self.third = chance.sample(self.group.nodes, 3)

    def dead_node_twice(self) -> None:
        """The disk is emptied again during the repair, the node is started twice, and the manual command follows."""
        destroy([self.victim])
        self.victim.start()
        await_log(self.victim, "the cluster has added this node")
        destroy([self.victim])
        self.victim.start()
        running = self.victim.process
        assert "in use" in refusal(self.victim)
        self.victim.process = running
        self.await_votes()
        self.refused("still has its data directory", "REPLACE", self.victim.id, self.victim.member_address)

    def dead_node_with_wrong_disk_and_id(self) -> None:
        """The replacement gets a copy of another node's disk, and then that node's id."""
        destroy([self.victim])
        self.bystander.kill()
        shutil.copytree(self.bystander.directory, self.victim.directory, dirs_exist_ok=True)
        self.bystander.start()
        before = contents(self.victim.directory)
        assert f"belongs to node {self.bystander.id}" in refusal(self.victim)
        assert contents(self.victim.directory) == before
        destroy([self.victim])
        own = self.victim.extra
        listed = f"{self.bystander.id}={self.victim.member_address} {self.third.id}={self.third.member_address}"
        start(self.victim, "--node-id", str(self.bystander.id), "--cluster", listed)
        await_log(self.victim, "a member with its `node-id` still answers")
        destroy([self.victim])
        self.victim.extra = own
        self.victim.start()
        self.await_votes()

    def dead_node_from_a_copy(self) -> None:
        """The node is restored from a copy of its directory, and that copy is put back once more after the repair."""
        self.victim = self.group.followers()[0]
        copy = self.victim.directory.with_name("copy")
        self.victim.kill()
        shutil.copytree(self.victim.directory, copy)
        self.group.restart(self.victim)
        for _ in range(2):
            self.ledger.await_transfers(20)
            wait_for(lambda: self.victim.call("WAITAOF", 0, 2, 1000)[1] == 2, "the node has acknowledged more than the copy holds")
            destroy([self.victim])
            shutil.copytree(copy, self.victim.directory, dirs_exist_ok=True)
            self.victim.launch()
            self.await_votes()

    def damaged_disk_with_flags_left(self) -> None:
        """Each flag stays in the service file through the next damage."""
        for flags in ((), ("--accept-data-loss",), ("--rejoin",), ()):
            damage(self.victim)
            self.victim.extra += flags
            self.victim.launch()
            if flags == ("--accept-data-loss",):
                assert self.victim.process.wait() == 1 and "is for a single node" in self.victim.log_tail()
                self.victim.extra = self.victim.extra[:-1]
                self.victim.launch()
            self.await_votes()
        # Only --rejoin's folder is the operator's to delete.
        wait_for(lambda: len(list(self.victim.directory.glob("set-aside-*"))) == 1, "the old files are deleted")

    def damaged_disk_and_wrong_node_emptied(self) -> None:
        """The operator sets a healthy node's files aside in place of the damaged one's, and then puts them back."""
        damage(self.victim)
        before = contents(self.victim.directory / "wal")
        self.bystander.kill()
        own = self.bystander.extra
        start(self.bystander, "--rejoin")
        self.victim.launch()
        await_log(self.victim, "has asked to be replaced")
        wait_for(lambda: self.third.info()["raft_quorum"] == "0", "the survivor refuses commands")
        assert contents(self.victim.directory / "wal") == before
        self.bystander.kill()
        [folder] = self.bystander.directory.glob("set-aside-*")
        kept = folder.rename(self.group.directory / "kept")
        shutil.rmtree(self.bystander.directory)
        kept.rename(self.bystander.directory)
        self.bystander.extra = own
        self.bystander.start()
        self.await_votes()

    def manual_dead_node(self) -> None:
        destroy([self.victim])
        self.replace_by_hand()

    def manual_damaged_disk(self) -> None:
        damage(self.victim)
        before = contents(self.victim.directory / "wal")
        for _ in range(2):
            assert "nothing was changed" in refusal(self.victim)
        assert contents(self.victim.directory / "wal") == before
        self.replace_by_hand()

    def replace_by_hand(self) -> None:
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

    def refused(self, reason: str, *words: object) -> None:
        def answer() -> bool:
            try:
                reply = self.group.leader().call("RAFT", *words)
            except ReplyError as error:
                return reason in str(error)
            raise AssertionError(f"RAFT {words} is not refused: {reply}")

        wait_for(answer, f"the refusal {reason!r}")

    def await_votes(self) -> None:
        """Waits until the victim votes and has a write that was made after this call began."""
        marker = len(self.ledger.transfers)

        def votes() -> bool:
            committed = int(self.group.leader().info()["raft_committed_index"])
            own = self.victim.info()
            is_current = int(own["raft_applied_index"]) >= committed and len(self.ledger.transfers) > marker
            return is_current and own["raft_voters"] == "1,2,3" and not own["self_repair_running"]

        wait_for(votes, "the node votes again")

    def audit(self) -> None:
        # The quorum now depends on the replacement.
        self.group.others(self.victim)[0].kill()
        self.ledger.await_transfers(20)
        self.ledger.stop()
        assert self.ledger.audit() == ([], set())


AUTOMATIC = [
    Repair.dead_node_twice,
    Repair.dead_node_with_wrong_disk_and_id,
    Repair.dead_node_from_a_copy,
    Repair.damaged_disk_with_flags_left,
    Repair.damaged_disk_and_wrong_node_emptied,
]
CASES: list[Callable[[Repair], None]] = [*AUTOMATIC, Repair.manual_dead_node, Repair.manual_damaged_disk]


def damage(node: Node) -> None:
    """Overwrites the header of every segment."""
    node.kill()
    for segment in (node.directory / "wal").glob("*.seg"):
        with segment.open("r+b") as file:
            file.write(b"X" * 4096)


def contents(folder: pathlib.Path) -> dict[pathlib.Path, bytes]:
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in folder.rglob("*") if path.is_file()}


def refusal(node: Node) -> str:
    """Starts a node that must exit. Returns what it has logged."""
    logged_bytes = node.log_path.stat().st_size
    assert node.launch().process.wait() == 1, node.log_tail()
    return node.log_path.read_bytes()[logged_bytes:].decode()


def await_log(node: Node, text: str) -> None:
    wait_for(lambda: text in node.log_path.read_text(), text)


def run(binary: str, seed: int) -> None:
    chance, case = random.Random(seed), CASES[seed % len(CASES)]
    shards_count = chance.choice([1, 2])
    print(f"seed {seed}: {case.__name__} with {shards_count} shards: ", end="", flush=True)
    with Deployment(binary, shards_count, options=SELF_REPAIR if case in AUTOMATIC else ()) as deployment:
        if shards_count > 1:
            deployment.add(deployment.groups[1:])
        with Ledger(deployment, seed) as ledger:
            ledger.await_transfers(20)
            repair = Repair(deployment, ledger, chance)
            case(repair)
            if shards_count > 1:
                deployment.await_no_failed_node(deployment.groups)
            repair.audit()
    print("nothing is lost")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--runs", type=int, default=len(CASES))
    options = parser.parse_args()
    for seed in range(options.seed, options.seed + options.runs):
        run(options.server, seed)
