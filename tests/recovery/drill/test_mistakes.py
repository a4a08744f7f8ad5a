"""The runbooks Lost cluster and Lost quorum, as a tired operator follows them: each step twice, on the wrong node, and
with its flag left in place. Each mistake ends with the right data or a clear refusal."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from recovery import doctor
from recovery.backup.restoring import ask, may_have_restored, restore
from servers.group import Node
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import Client

from .scene import destroy, end_ms_of, start

pytestmark = pytest.mark.long


class Backup:
    """The group's backup location, and uploaders that a supervisor would restart."""

    def __init__(self, drill):
        self.drill, self.location, self.uploaders = drill, drill.group.directory / "backup", {}
        for node in drill.group.nodes:
            node.extra += ("--holdfast-backup-location", str(self.location))

    def follow(self, nodes):
        for node in nodes:
            if node not in self.uploaders or self.uploaders[node].poll() is not None:
                command = [doctor.program(), "backup", node.directory, "--to", self.location, "--follow"]
                self.uploaders[node] = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def close(self):
        for uploader in self.uploaders.values():
            uploader.kill()
            uploader.wait()

    def run(self, node, *flags):
        """Returns what the doctor has said, whether or not it has refused."""
        return doctor.said("backup", node.directory, "--to", self.location, *flags, status=(0, 4))

    def await_upload(self, nodes, mark):
        """Waits until the backup has all that was acknowledged so far."""
        self.drill.deployment.call_by_key("SET", "mark", mark)

        def has_mark():
            self.follow(nodes)
            return f"mark {mark}" in doctor.run("history", self.location, "mark", status=(0, 1, 3, 4)).stdout

        wait_for(has_mark, f"the upload of {mark}")

    def has_open_claim(self):
        manifests = [it.read_text() for it in self.location.rglob("holdfast-manifest")]
        return any('"claim"' in it and '"is_closed"' not in it for it in manifests)


@pytest.fixture
def drill(start_drill):
    drill = start_drill(shards_count=1)
    drill.pass_time()
    return drill


@pytest.fixture
def backup(drill):
    backup = Backup(drill)
    yield backup
    backup.close()


def await_wait_for_restore(nodes):
    for node in nodes:
        wait_for(lambda node=node: "HOLDFAST RESTORE" in (ask(node, "GET", "mark") or ""), "the wait for a restore")


def lose_and_restore(drill, backup):
    """Returns the times between which a lost transfer must have been acknowledged."""
    nodes = drill.group.nodes
    backup.close()
    end_ms = end_ms_of(backup.location)
    destroy(nodes)
    drill.group.start()
    backup.follow(nodes)
    await_wait_for_restore(nodes)
    window = (end_ms, time.time() * 1000)
    assert "does not reach" in (reply := restore(drill.chance.choice(nodes), "TIME", "1000d ago")) or "begins later" in reply, reply
    # A node crashes during the restore. The command is then sent to two nodes at once, and twice to one of them.
    first, second, third = drill.chance.sample(nodes, 3)
    with Client(first.port) as client:
        client.socket.sendall(b"HOLDFAST RESTORE TAKEOVER\r\n")
        wait_for(backup.has_open_claim, "the claim")
    first.kill()
    drill.group.start()
    with ThreadPoolExecutor() as pool:
        replies = list(pool.map(lambda node: restore(node, "TAKEOVER"), [second, third, third]))
    assert all(it == "OK" or "has its data already" in it for it in replies), replies
    for node in nodes:
        assert "has its data already" in restore(node, "TAKEOVER")
    return window


def test_a_lost_cluster_lacks_only_the_transfers_after_the_ends_of_its_backup(drill, backup):
    nodes, windows = drill.group.nodes, []
    for loss in ("first", "second"):
        backup.await_upload(nodes, loss)
        assert "has its data already" in restore(drill.chance.choice(nodes), "TAKEOVER")
        windows.append(lose_and_restore(drill, backup))
        assert drill.deployment.call_by_key("GET", "mark") == loss
        drill.pass_time()
    drill.ledger.stop()
    backup.await_upload(nodes, "last")
    lost, wrong = drill.ledger.audit()
    assert not wrong, wrong
    assert all(any(first <= it.acknowledged_ms <= last for first, last in windows) for it in lost), (windows, lost)
    said = wait_for(lambda: "only behind" not in (it := backup.run(nodes[0], "--take-over")) and it, "the node to catch up")
    assert "already belongs" in said, said
    expect_idle_uploader_to_refuse(drill, backup)


def expect_idle_uploader_to_refuse(drill, backup):
    """The takeover is run beside a node of another database."""
    with Node(drill.group.nodes[0].flavour.binary, 10) as copy:
        wait_for(lambda: copy.call("SET", "mark", "copy"), "a write")
        assert "is alive" in (said := backup.run(copy, "--take-over")), said


def test_a_lost_quorum_lacks_only_the_transfers_that_the_survivor_lacked(drill, backup):
    nodes = drill.group.nodes
    survivor, wiped, returning = drill.chance.sample(nodes, 3)
    backup.await_upload([survivor], "before")
    destroy([wiped])
    returning.kill()
    # Too early, and on a node without data.
    assert "already belongs" in backup.run(survivor, "--take-over")
    assert "has its data already" in ask(survivor, "HOLDFAST", "RESTORE", "TAKEOVER")
    wiped.extra += ("--force-new-cluster",)
    wiped.launch()
    assert wiped.process.wait(WAIT_SECONDS_MAX) != 0, "an empty node has become the database"
    wiped.extra = wiped.extra[:-1]

    # The flag stays for all further starts.
    survivor.extra += ("--force-new-cluster",)
    for _ in range(2):
        survivor.kill()
        survivor.start()
        drill.group.leader()
    drill.pass_time()
    wait_for(lambda: "now belongs" in backup.run(survivor, "--take-over"), "the takeover")
    assert "already belongs" in backup.run(survivor, "--take-over")
    for flags in [], ["--take-over"]:
        assert "has taken this backup over" in backup.run(returning, *flags)
    for node in wiped, returning:
        start(node, "--rejoin")
        for _ in range(2):
            ask(survivor, "RAFT", "ADD", node.id, node.member_address)
        wait_for(lambda node=node: survivor.call("RAFT", "PROMOTE", node.id), "the promotion")
    drill.group.kill()
    drill.group.start()
    assert drill.group.leader().info()["raft_voters"] == "1,2,3"
    drill.pass_time()
    drill.ledger.stop()
    lost, wrong = drill.ledger.audit()
    assert not wrong, wrong

    # The new backup has it all.
    backup.await_upload(nodes, "after")
    backup.close()
    destroy(nodes)
    for node in nodes:
        node.extra = tuple(it for it in node.extra if it != "--rejoin")
    survivor.launch()
    assert survivor.process.wait(WAIT_SECONDS_MAX) != 0, "a leftover flag has made an empty database"
    survivor.extra = tuple(it for it in survivor.extra if it != "--force-new-cluster")
    drill.group.start()
    assert may_have_restored(reply := restore(wiped)), reply
    assert drill.deployment.call_by_key("GET", "mark") == "after"
    assert drill.ledger.audit() == (lost, set())
