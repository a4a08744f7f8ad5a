"""Each disaster, the recovery that the manual gives for it, and what must hold afterwards."""

import json
import re
import shutil
import subprocess
from datetime import datetime

from ledger import ACCOUNTS, BANKS
from servers import temporary_directory
from servers.shards import wait_for

WRONG_SCRIPT = "for _, key in ipairs(KEYS) do redis.call('SET', key, 0) end"


class Drill:
    def __init__(self, deployment, ledger, doctor, chance):
        self.deployment, self.ledger, self.doctor_binary, self.chance = deployment, ledger, doctor, chance
        self.group = chance.choice(deployment.groups)

    def __enter__(self):
        self.folder = temporary_directory("drill")
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.folder)

    def pass_time(self):
        self.ledger.await_transfers(self.chance.randint(5, 100))
        for node in self.deployment.nodes:
            if node.alive() and self.chance.random() < 0.5:
                wait_for(lambda node=node: node.call("SAVE"), "a snapshot")
        self.ledger.await_transfers(self.chance.randint(5, 100))

    def doctor(self, *words, statuses=(0,)):
        done = subprocess.run([self.doctor_binary, *map(str, words)], check=False, capture_output=True, text=True, timeout=600)
        assert done.returncode in statuses, done
        return done.stdout

    def restore(self, *options):
        """Restores from any node of the group, through any node at all. Returns the named keys."""
        source, entry = self.chance.choice(self.group.nodes), self.chance.choice(self.deployment.nodes)
        file = self.folder / "keys.jsonl"
        file.unlink(missing_ok=True)
        self.doctor("restore", source.directory, "--into", f"redis://{entry.address}", "--keys-file", file, *options, statuses=(0, 1))
        return {json.loads(line)["key"] for line in file.read_text().splitlines()}

    def history(self, *options):
        lines = self.doctor("history", self.group.leader().directory, "--json", *options).split("\n")
        return [json.loads(line) for line in lines if line]

    def banks_of(self, group):
        return [bank for bank in BANKS if group.leader().call("KEYS", f"{bank}journal")]

    def flushdb(self):
        return self._flush("FLUSHDB")

    def flushall(self):
        return self._flush("FLUSHALL")

    def _flush(self, command):
        self.group.leader().call(command)
        self.pass_time()
        if self.chance.random() < 0.5:
            assert self.restore("--before-flush"), "no key that was written after the flush is named"
        named = self.restore("--skip-flush", "--pattern", "*")
        self.ledger.stop()
        # A balance that lacks its opening amount is far from it.
        for accounts in ACCOUNTS.values():
            for account, balance in zip(accounts, self.deployment.call_by_key("MGET", *accounts), strict=True):
                assert (int(balance) < 500_000) == (account in named), (account, balance)
        assert self.restore("--skip-flush", "--pattern", "*") == set()
        assert self.ledger.audit() == ([], set())
        return f"{len(named)} busy keys were named, and right after a second run"

    def wrong_script(self):
        bank = self.chance.choice(self.banks_of(self.group))
        victims = self.chance.sample(ACCOUNTS[bank], 60)
        self.deployment.call_by_key("EVAL", WRONG_SCRIPT, len(victims), *victims)
        self.pass_time()
        self.ledger.stop()
        index = next(change["index"] for change in self.history(victims[0]) if change["command"][0] == "SET")
        named = self.restore("--to-index", index - 1, "--pattern", f"{bank}acct:*", "--replace")
        lost, wrong = self.ledger.audit()
        assert not lost and wrong <= named, (lost, wrong - named)
        # The history of the named keys has all that is needed to make them right.
        for change in self.history("--pattern", f"{bank}acct:*"):
            if change["index"] >= index and change["keys"][0] in named and change["command"][0] in ("INCRBY", "DECRBY"):
                self.deployment.call_by_key(*change["command"])
        assert self.ledger.audit() == ([], set())
        return f"{len(wrong)} wrong balances were named, and corrected from their history"

    def lost_node(self):
        node = self.chance.choice(self.group.nodes)
        destroy([node])
        self.pass_time()
        start(node, "--rejoin")
        self.group.leader().call("RAFT", "REPLACE", self.group.nodes.index(node) + 1, f"{node.address}:{node.peer_port}")
        # The quorum now depends on the replacement.
        next(other for other in self.group.nodes if other is not node).kill()
        self.pass_time()
        self.ledger.stop()
        assert self.ledger.audit() == ([], set())
        return "nothing is lost"

    def lost_shard(self):
        return self._lose([self.group])

    def lost_deployment(self):
        return self._lose(self.deployment.groups)

    def _lose(self, groups):
        backups, ends_ms = [self.folder / f"backup{number}" for number in range(len(groups))], {}
        for group, backup in zip(groups, backups, strict=True):
            self.doctor("backup", self.chance.choice(group.nodes).directory, "--to", backup)
            end = re.search(r"latest restorable moment: (\S+)", self.doctor("check", backup))[1]
            ends_ms |= dict.fromkeys(self.banks_of(group), datetime.fromisoformat(end).timestamp() * 1000)
        self.ledger.await_transfers(5)
        destroy([node for group in groups for node in group.nodes])
        as_shard = ["--holdfast-import-as-shard", "yes"] if len(self.deployment.groups) > 1 else []
        for group, backup in zip(groups, backups, strict=True):
            start(group.nodes[0], "--import", str(backup), *as_shard)
            group.start()
        self.pass_time()
        self.ledger.stop()
        lost, wrong = self.ledger.audit()
        assert not wrong, wrong
        assert lost and all(it.acknowledged_ms >= ends_ms[it.bank] for it in lost), (ends_ms, lost)
        return f"only the {len(lost)} transfers after the reported end of the backup are lost"


DISASTERS = [Drill.flushdb, Drill.flushall, Drill.wrong_script, Drill.lost_node, Drill.lost_shard, Drill.lost_deployment]


def destroy(nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.directory)
        node.directory.mkdir()


def start(node, *options):
    node.extra += options
    node.start()
