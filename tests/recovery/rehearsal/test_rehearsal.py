"""Three nodes with the Kubernetes manifest's settings go through every job whose cost could grow with their data.

    python3 tests/rehearsal [--server PATH] [--megabytes 900] [--shape NAME] [--restore-only]

Balances must end exact, and resident memory must stay near maxmemory. It prints each step's peak resident memory and longest
pause. At another size than 900 MB, maxmemory is scaled with the data.

Exit status: 0 all is well, 1 a check failed.
"""

import argparse
import contextlib
import os
import shutil
import sys
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))

import events
from gauges import Gauges
from ledger import Ledger
from servers import doctor_program, target_directory, temporary_directory
from servers.shards import Deployment, Node, wait_for
from shapes import SHAPES, open_accounts

MIB = 1 << 20
FULL_DATA_BYTES = 900_000_000
FULL_MAXMEMORY_BYTES = 1 << 30
# A node may use this much of maxmemory, plus the program and buffers, which do not grow with the data.
RESIDENT_RATIO_MAX = 1.3
BUFFERS_BYTES = 80 * MIB


class Rehearsal:
    """One shape at one size."""

    def __init__(self, server: str, shape: str, data_bytes: int, backup: Path) -> None:
        self.server, self.shape, self.data_bytes, self.backup = server, shape, data_bytes, backup
        self.maxmemory = FULL_MAXMEMORY_BYTES * data_bytes // FULL_DATA_BYTES
        self.options = ("--holdfast-compatibility", "8", "--maxmemory", str(self.maxmemory))
        self.oversized_steps: list[str] = []

    def run(self) -> None:
        """All events, on three nodes and a second shard."""
        with Deployment(self.server, 2, options=self.options) as deployment:
            group, target = deployment.groups
            with self.step("fill", group.nodes):
                open_accounts(group.leader().port)
                SHAPES[self.shape](group.leader().port, self.data_bytes)
                events.await_current(group)
            ledger = Ledger(deployment)
            for name, event in (
                ("snapshots", events.take_snapshots),
                ("deposed leader", events.depose_leader),
                ("replaced node", events.replace_node),
            ):
                with self.step(name, group.nodes), ledger.running():
                    event(deployment)
                ledger.check()
            with ledger.running():
                events.doctor("backup", group.leader().directory, "--to", self.backup)
            digest = self.finish_backup(group.leader())
            with self.step("lost cluster", group.nodes):
                events.recover(group.nodes, self.backup)
                events.await_current(group)
            ledger.check()
            assert events.slow_call(group.leader(), "DEBUG", "DIGEST") == digest
            other_keys_count = group.leader().call("DBSIZE") - ledger.transfers_count
            deployment.set_mode("strict")
            deployment.add([target], "NOREBALANCE")
            with self.step("slot move", deployment.nodes), ledger.running():
                events.move_slots(deployment)
            ledger.check()
            left, moved = (shard.leader().call("DBSIZE") for shard in deployment.groups)
            assert left < moved and left + moved == other_keys_count + ledger.transfers_count, (left, moved)

    def restore(self) -> None:
        """Both ways back from a backup, on one node."""
        with Node(self.server, 0, self.options) as node:
            wait_for(lambda: node.call("DBSIZE") == 0, "the node")
            with self.step("fill", [node]):
                SHAPES[self.shape](node.port, self.data_bytes)
            digest = self.finish_backup(node)
            with self.step("--import", [node]):
                events.recover([node], self.backup)
            assert events.slow_call(node, "DEBUG", "DIGEST") == digest
            events.start_empty(node)
            wait_for(lambda: node.call("DBSIZE") == 0, "the empty node")
            with self.step("restore --into", [node]):
                events.doctor("restore", self.backup, "--into", f"redis://{node.address}")
            assert events.slow_call(node, "DEBUG", "DIGEST") == digest

    def finish_backup(self, leader: Node) -> object:
        """Backs up all that the leader holds, and returns its digest."""
        digest = events.slow_call(leader, "DEBUG", "DIGEST")
        events.doctor("backup", leader.directory, "--to", self.backup)
        return digest

    @contextlib.contextmanager
    def step(self, name: str, nodes: list[Node]) -> Iterator[None]:
        """Measures the block, and prints one line."""
        began = time.monotonic()
        with Gauges(nodes) as gauges:
            yield
        assert all(map(Node.alive, nodes)), "a node has exited"
        resident = gauges.resident_bytes
        assert resident > self.data_bytes / 2 and gauges.pause_seconds > 0, "nothing was measured"
        print(
            f"{self.shape:8} {name:14} {resident / MIB:5.0f} MiB, {resident / self.maxmemory:.2f} of maxmemory;"
            f" pause {gauges.pause_seconds * 1000:4.0f} ms; took {time.monotonic() - began:.0f} s",
            flush=True,
        )
        if resident > RESIDENT_RATIO_MAX * self.maxmemory + BUFFERS_BYTES:
            self.oversized_steps.append(f"{self.shape}: {name}")


def main() -> None:
    """Runs each shape with an encrypted backup of its own."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--megabytes", type=int, default=FULL_DATA_BYTES // 1_000_000)
    parser.add_argument("--shape", choices=SHAPES, action="append", help="by default, all")
    parser.add_argument("--restore-only", action="store_true", help="only back up and restore, on one node")
    options = parser.parse_args()
    os.environ["PATH"] = f"{doctor_program().parent}{os.pathsep}{os.environ['PATH']}"
    oversized = []
    for shape in options.shape or SHAPES:
        folder = temporary_directory("rehearsal")
        events.doctor("keygen", "--output", folder / "backup.key")
        os.environ["HOLDFAST_BACKUP_KEY_FILE"] = str(folder / "backup.key")
        rehearsal = Rehearsal(options.server, shape, options.megabytes * 1_000_000, folder / "backup")
        (rehearsal.restore if options.restore_only else rehearsal.run)()
        oversized += rehearsal.oversized_steps
        shutil.rmtree(folder)
    assert not oversized, f"too much resident memory: {oversized}"


if __name__ == "__main__":
    main()
