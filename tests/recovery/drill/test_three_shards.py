"""Sessions and ledgers on three shards, with users, settings, a change consumer and a rebalance. Then the runbook for lost shards."""

import contextlib
import time

import pytest
from cluster.workers import packages
from recovery import doctor
from servers.background import in_background
from servers.group import STABLE
from servers.imports import importing_from
from servers.shards import slot_of_tag, wait_for

from .application import BANKS, LOGIN, OPENING_BALANCE, Application, Mirror
from .scene import destroy, start

pytestmark = pytest.mark.long

SETTING = ("notify-keyspace-events", "xE")


class ShardsDrill:
    def __init__(self, deployment, chance):
        self.deployment, self.victim = deployment, chance.randint(1, 3)
        deployment.add(deployment.groups[1:])
        for user in (LOGIN["username"], "former"):
            deployment.shard("EACH", "ACL", "SETUSER", user, "on", ">first", "~*", "+@all", "-@admin", "+ledger.set")
        deployment.shard("EACH", "ACL", "SETUSER", LOGIN["username"], "resetpass", f">{LOGIN['password']}")
        deployment.shard("EACH", "ACL", "DELUSER", "former")
        deployment.shard("EACH", "CONFIG", "SET", *SETTING)
        self.users = deployment.shard("EACH", "ACL", "LIST")
        self.application = Application(deployment, chance)
        self.mirror = Mirror(deployment)

    @contextlib.contextmanager
    def load(self):
        with in_background(self.application.run_until):
            self.application.await_steps()
            yield

    def rebalance(self):
        self.deployment.shard("REBALANCE", "WEIGHT", self.victim, 4)
        self.deployment.await_plans()
        self.deployment.groups[0].leader().call("SAVE")
        self.application.await_steps()

    def banks_of_victim(self):
        ranges = [it for it in self.deployment.shard("STATUS")["slots"] if it["shard"] == self.victim]
        return {bank for bank in BANKS if any(it["first"] <= slot_of_tag(bank[1:-1]) <= it["last"] for it in ranges)}

    def back_up(self, group):
        doctor.report("backup", group.leader().directory, "--to", group.directory / "backup")
        self.application.await_steps()

    def lose(self, groups, *flags):
        """Follows the runbook, and checks all but the keys. Returns the doctor's report."""
        assert self.mirror.catch_up() == 0 and self.mirror.is_current()
        destroy([node for group in groups for node in group.nodes])
        inputs = [it.directory / "backup" if it in groups else it.leader().directory for it in self.deployment.groups]
        report = doctor.report("recover", *inputs, *flags, "--output", groups[0].directory / "recovered")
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
        assert not self.mirror.is_current(), "the mirror has seen no lost write"
        assert self.mirror.catch_up() == len(groups)
        return report

    def resume(self):
        for bank in BANKS:
            self.application.finish_open_holds(bank)
        self.application.visit_all_banks()
        self.application.audit()
        assert self.mirror.catch_up() == 0 and self.mirror.is_current()

    def repeat_all_payments(self):
        """The lost ones are paid, and no other is paid twice."""
        for payment in self.application.payments.values():
            self.application.pay(payment)
        assert self.application.audit() == set(self.application.payments)
        assert self.application.balances() == self.application.balances_after_all_payments()


@pytest.fixture
def drill(start_deployment, chance):
    with importing_from(packages.install() / "python"):
        yield ShardsDrill(start_deployment(3, *STABLE), chance)


def test_a_lost_deployment_returns_to_one_moment_with_the_right_total(drill):
    with drill.load():
        drill.rebalance()
        for group in drill.deployment.groups:
            drill.back_up(group)
    moment_ms = drill.lose(drill.deployment.groups)["moment_ms"]
    paid, steps = drill.application.audit(), drill.application.steps
    for number, (_, began_ms, ended_ms) in steps.items():
        assert (began_ms < moment_ms + 2) if number in paid else (ended_ms >= moment_ms), (number, moment_ms)
    sessions = {int(key.partition(":")[2]) for key in drill.application.client.scan_iter("session:*")}
    assert sessions and all(abs(number - max(paid)) <= 1 for number in sessions), (sessions, max(paid))
    drill.resume()
    balances = drill.application.balances()
    assert sum(balances.values()) == OPENING_BALANCE * len(balances)
    drill.repeat_all_payments()


def test_a_lost_shard_gets_back_the_banks_that_moved_to_it_after_its_backup(drill):
    group, own = drill.deployment.groups[drill.victim - 1], drill.banks_of_victim()
    with drill.load():
        kept_until_ms = dict.fromkeys(own, time.time() * 1000)
        drill.back_up(group)
        began_ms = time.time() * 1000
        drill.rebalance()
    arrived = drill.banks_of_victim() - own
    assert arrived, "the rebalance has moved no bank"
    kept_until_ms |= dict.fromkeys(arrived, began_ms)
    drill.lose([group], "--shard", drill.victim)
    paid = drill.application.audit()
    lost = [step for number, step in drill.application.steps.items() if number not in paid]
    assert lost and all(ended_ms >= kept_until_ms[bank] for bank, _, ended_ms in lost), (kept_until_ms, lost)
    drill.resume()
    drill.repeat_all_payments()
