"""What the drills share: a ledger under load, the group that meets the disaster, and the loss of disks."""

import re
import shutil
from datetime import datetime

from recovery import doctor
from servers.polling import wait_for


class Drill:
    def __init__(self, deployment, ledger, chance):
        self.deployment, self.ledger, self.chance = deployment, ledger, chance
        self.group = chance.choice(deployment.groups)

    def pass_time(self):
        self.ledger.await_transfers(self.chance.randint(5, 100))
        for node in self.deployment.nodes:
            if node.alive() and self.chance.random() < 0.5:
                wait_for(lambda node=node: node.call("SAVE"), "a snapshot")
        self.ledger.await_transfers(self.chance.randint(5, 100))


def end_ms_of(backup):
    """The end of a backup, as `check` reports it."""
    end = re.search(r"latest restorable moment: (\S+)", doctor.run("check", backup).stdout)[1]
    return datetime.fromisoformat(end).timestamp() * 1000


def expect_intact(deployment, ledger):
    """Audits a built-in ledger. Status 4 is no verdict, as during an election."""
    url = f"redis://{next(node for node in deployment.nodes if node.alive()).address}"
    wait_for(lambda: doctor.run("ledger", "audit", url, ledger, status=(0, 4)).returncode == 0, f"the audit of {ledger}")


def destroy(nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.directory)
        node.directory.mkdir()


def start(node, *options):
    node.extra += options
    node.start()
