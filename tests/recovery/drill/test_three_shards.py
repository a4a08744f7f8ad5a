"""The recipes on three shards, with users, settings, a change consumer and a rebalance. Then the runbook for lost shards."""

import contextlib
import json
import random
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from application import BANKS, LOGIN, OPENING_BALANCE, Application, Mirror
from disasters import destroy, start
from servers.shards import Deployment, Group, slot_of_tag, wait_for

SETTING = ("notify-keyspace-events", "xE")


class ShardsDrill:
    def __init__(self, deployment: Deployment, doctor: Path, chance: random.Random) -> None:
        self.deployment, self.doctor, self.victim = deployment, doctor, chance.randint(1, 3)
        deployment.add(deployment.groups[1:])
        for user in (LOGIN["username"], "former"):
            deployment.shard("EACH", "ACL", "SETUSER", user, "on", ">first", "~*", "+@all", "-@admin")
        deployment.shard("EACH", "ACL", "SETUSER", LOGIN["username"], "resetpass", f">{LOGIN['password']}")
        deployment.shard("EACH", "ACL", "DELUSER", "former")
        deployment.shard("EACH", "CONFIG", "SET", *SETTING)
        self.users = deployment.shard("EACH", "ACL", "LIST")
        self.application = Application(deployment, chance)
        self.mirror = Mirror(self.application)

    def lost_deployment(self) -> str:
        with self._load():
            self._rebalance()
            for group in self.deployment.groups:
                self._back_up(group)
        moment_ms = self._lose(self.deployment.groups)["moment_ms"]
        paid, steps = self.application.audit(), self.application.steps
        for number, (_, began_ms, ended_ms) in steps.items():
            assert (began_ms < moment_ms + 2) if number in paid else (ended_ms >= moment_ms), (number, moment_ms)
        sessions = {int(key.partition(":")[2]) for key in self.application.client.scan_iter("session:*")}
        assert sessions and all(abs(number - max(paid)) <= 1 for number in sessions), (sessions, max(paid))
        lost_count = len(steps) - len(paid)
        self._resume()
        balances = self.application.balances()
        assert sum(balances.values()) == OPENING_BALANCE * len(balances)
        return f"the total is right, and only the {lost_count} transfers after the moment are lost"

    def lost_shard(self) -> str:
        group, own = self.deployment.groups[self.victim - 1], self._banks_of_victim()
        with self._load():
            kept_until_ms = dict.fromkeys(own, time.time() * 1000)
            self._back_up(group)
            began_ms = time.time() * 1000
            self._rebalance()
        arrived = self._banks_of_victim() - own
        assert arrived, "the rebalance has moved no bank"
        kept_until_ms |= dict.fromkeys(arrived, began_ms)
        self._lose([group], "--shard", self.victim)
        paid = self.application.audit()
        lost = [step for number, step in self.application.steps.items() if number not in paid]
        assert lost and all(ended_ms >= kept_until_ms[bank] for bank, _, ended_ms in lost), (kept_until_ms, lost)
        self._resume()
        return f"{len(arrived)} banks came from other shards, and {len(lost)} transfers of the lost one are gone"

    @contextlib.contextmanager
    def _load(self) -> Iterator[None]:
        stopped = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(self.application.run_until, stopped)
            try:
                self.application.await_steps()
                yield
            finally:
                stopped.set()
                writer.result()

    def _rebalance(self) -> None:
        self.deployment.shard("REBALANCE", "WEIGHT", self.victim, 4)
        self.deployment.await_plans()
        self.deployment.groups[0].leader().call("SAVE")
        self.application.await_steps()

    def _banks_of_victim(self) -> set[str]:
        ranges = [it for it in self.deployment.shard("STATUS")["slots"] if it["shard"] == self.victim]
        return {bank for bank in BANKS if any(it["first"] <= slot_of_tag(bank[1:-1]) <= it["last"] for it in ranges)}

    def _back_up(self, group: Group) -> None:
        self._doctor("backup", group.leader().directory, "--to", group.directory / "backup")
        self.application.await_steps()

    def _doctor(self, *words: object) -> Any:
        done = subprocess.run([self.doctor, *map(str, words), "--json"], check=False, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done
        return json.loads(done.stdout)

    def _lose(self, groups: list[Group], *flags: object) -> Any:
        """Follows the runbook, and checks all but the keys. Returns the doctor's report."""
        assert self.mirror.catch_up() == 0 and self.mirror.balances == self.application.balances()
        destroy([node for group in groups for node in group.nodes])
        inputs = [it.directory / "backup" if it in groups else it.leader().directory for it in self.deployment.groups]
        report = self._doctor("recover", *inputs, *flags, "--output", groups[0].directory / "recovered")
        for group, shard in zip(groups, report["shards"], strict=True):
            start(group.nodes[0], "--import", shard["file"])
            group.start()
        for group in groups:
            group.bootstrap()
        assert self.deployment.await_plans()["warnings"] == []
        assert self.deployment.shard("EACH", "ACL", "LIST") == self.users
        for node in self.deployment.nodes:
            wait_for(lambda node=node: node.call("CONFIG", "GET", SETTING[0]) == dict([SETTING]), "the setting")
        self.application.connect()
        assert self.mirror.balances != self.application.balances(), "the mirror has seen no lost write"
        assert self.mirror.catch_up() == len(groups)
        return report

    def _resume(self) -> None:
        for bank in BANKS:
            self.application.deliver(bank)
        self.application.visit_all_banks()
        self.application.audit()
        assert self.mirror.catch_up() == 0 and self.mirror.balances == self.application.balances()


SHARDS_DISASTERS = [ShardsDrill.lost_deployment, ShardsDrill.lost_shard]
