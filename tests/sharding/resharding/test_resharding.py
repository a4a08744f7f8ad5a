"""A ledger, banks and random clients while the deployment goes from one shard to three to two, under faults.

Nodes are killed, paused, partitioned and lose their power. No acknowledged write may be lost or doubled, histories must
be linearizable, and no slot may have two owners. A run goes on until slots have moved and each class of fault has had
an effect, and fails if that does not happen.
"""

import random
import time

import pytest
from servers.imports import importing_from
from servers.shards import wait_for

from .accounts import Ledger
from .groups import FAULT_CLASSES, FAULTS, Groups, ask
from .owners import OwnerProbe, check_claims
from .resharder import Resharder
from .routing import TAGS, RoutingClient, TaggedBoard

with importing_from("faults"):
    import bank_changes
    from bank import Bank
    from checker import check
    from failures import Stuck, Wrong, require
    from history import OK, REFUSED, UNKNOWN, History
    from nemesis import Nemesis
    from worker import SECONDS_MAX

pytestmark = pytest.mark.root

_CLIENTS_COUNT = 4
_BANK_TAGS = TAGS[::2]
# Keys in all slots, which make a rebalance take many moves of 4,096 keys, so that faults hit them in every step.
_BALLAST_COUNT = 60_000
_MOVES_BETWEEN_FAULTS = 3
_CALM_SECONDS_MAX = 10
_OWNER_CHANGES_MIN = 12
_OVERTIME_SECONDS_MAX = 600


def test_nothing_is_lost_while_slots_move_under_faults(server):
    Run(server, seed=1, seconds=10).check()


@pytest.mark.long
@pytest.mark.parametrize("number", range(4))
def test_a_minute_of_moves(server, seed, number):
    """Whatever the seed, every other run has an odd one."""
    Run(server, seed=2 * seed + number, seconds=60).check()


class Run:
    """One deployment, from nine empty nodes to the last audit. Slots move between three shards for `seconds`."""

    def __init__(self, server, seed, seconds):
        self.seconds, self.seed, self.random = seconds, seed, random.Random(seed)
        self.history, self.board = History(), TaggedBoard()
        self.cluster = Groups(server, self.random)
        self.nemesis = Nemesis(self.cluster, self.random, self.history, FAULTS)
        self.resharder = Resharder(self.cluster, random.Random(f"{seed}-operator"), self.history, seconds)
        self.probe = OwnerProbe(self.cluster)
        self.ledgers, self.banks, self.findings = [], [], []
        # A rule changes how writes, expiry and slot moves run, so runs without one are needed too.
        self.has_change_stream = seed % 2 == 1

    def check(self):
        is_complete = False
        try:
            self._form()
            self._live()
            if not self.findings:
                self._audit()
                self._cut_all_power()
                self._audit()
            is_complete = True
        except AssertionError as finding:
            self.findings.append(finding)
        finally:
            self.findings += check(self.history)
            for node in self.cluster.nodes:
                self.findings += [Wrong(f"node {node.number} said: {line}") for line in node.deadly_lines()[:5]]
                self.findings += [Wrong(node.last_words())] if node.has_died() else []
            self.cluster.close(keep=self.findings or not is_complete)
        self._print_totals()
        assert not self.findings, "\n".join(map(str, self.findings))

    def _await_leaders(self):
        if self.cluster.seconds_until_writing(SECONDS_MAX) is None:
            raise Stuck("a group has no leader")

    def _form(self):
        """One shard with data, and two empty groups."""
        self.cluster.start()
        self._await_leaders()
        self.resharder.command("INIT")
        self.resharder.command("MODE", "STRICT")
        for node in self.cluster.groups[0]:
            wait_for(lambda node=node: "shard_mode:strict" in ask(node, "INFO", "cluster"), "strict mode")
        wait_for(lambda: ask(self.cluster.groups[0][0], "DEBUG", "POPULATE", _BALLAST_COUNT, "ballast"), "the ballast")
        if self.has_change_stream:
            bank_changes.create(self.cluster.groups[0], _BANK_TAGS)

    def _live(self):
        self.ledgers = [Ledger(tag, self.cluster, self.seed) for tag in TAGS]
        workers = [self.resharder, self.probe, *(worker for ledger in self.ledgers for worker in ledger.workers)]
        self.banks = [Bank(tag, self.cluster, self.seed) for tag in _BANK_TAGS]
        workers += [teller for bank in self.banks for teller in bank.tellers]
        clients = [self._client(number) for number in range(_CLIENTS_COUNT)]
        for thread in (*clients, *reversed(workers)):
            thread.start()
        try:
            self._inject_faults(workers)
        finally:
            for client in clients:
                client.stop()
            for worker in workers:
                worker.stopping.set()
            self.findings += [*self.nemesis.tally.findings, *(it for worker in workers for it in worker.finish())]
            for client in clients:
                client.join(SECONDS_MAX)

    def _inject_faults(self, workers):
        deadline = time.monotonic() + self.seconds + _OVERTIME_SECONDS_MAX
        while (missing := self._missing()) and not any(it.findings for it in (self.nemesis.tally, *workers)):
            if time.monotonic() > deadline:
                self.findings.append(Stuck(f"the run proves nothing without {missing}"))
                break
            self.nemesis.round()
            self.cluster.await_moves(_MOVES_BETWEEN_FAULTS, _CALM_SECONDS_MAX)

    def _client(self, number):
        return RoutingClient(number, self.cluster, self.history, self.board, self.seed)

    def _missing(self):
        """What has yet to happen."""
        effective = self.nemesis.tally.effective
        happened = {name: any(effective[it.name] for it in faults) for name, faults in FAULT_CLASSES.items()}
        happened["the way from one shard to three to two"] = self.resharder.is_done
        happened["enough moves of busy slots"] = self.probe.owner_changes_count >= _OWNER_CHANGES_MIN
        happened["a fault at a leader in a move"] = self.cluster.leaders_found_moving_count > 0
        happened["an expired lease"] = any(ledger.teller.expiries_count for ledger in self.ledgers)
        return [name for name, has_happened in happened.items() if not has_happened]

    def _cut_all_power(self):
        for node in self.cluster.nodes:
            node.process.kill()
        for node in self.cluster.nodes:
            node.lose_power(self.random)
            node.start()
        self._await_leaders()

    def _audit(self):
        """Checks every key, at rest."""
        shards = list(self.resharder.shards.values())
        statuses = [self.resharder.await_stable(group) for group in shards]
        check_claims([*statuses, self.resharder.command("STATUS", group=self.resharder.removed)])
        for ledger in self.ledgers:
            ledger.audit()
        statements = {account: balances for bank in self.banks for account, balances in bank.audit().items()}
        if self.has_change_stream:
            bank_changes.audit(shards, statements)
        reader = self._client(2 * _CLIENTS_COUNT)
        for name in self.board.all_names():
            wait_for(lambda name=name: reader.read(name)[0], f"a read of {name}")
        ballast = [key for group in shards for key in _keys(group, "ballast:*")]
        wanted = [f"ballast:{number}" for number in range(_BALLAST_COUNT)]
        require(sorted(ballast) == sorted(wanted), f"the shards hold {len(ballast)} of {_BALLAST_COUNT} idle keys")
        require(not _keys(self.resharder.removed, "*"), "the removed shard has kept keys")

    def _print_totals(self):
        counts, tally = self.history.counts(), self.nemesis.tally
        transfers = sum(len(ledger.teller.transfers) for ledger in self.ledgers)
        retries = sum(worker.retries_count for ledger in self.ledgers for worker in ledger.workers)
        faults = ", ".join(f"{name} {tally.effective[name]}/{begun}" for name, begun in sorted(tally.begun.items()))
        print(
            f"{self.history.now():.0f} s: {transfers:,} transfers, {retries:,} retries with ONCE; "
            f"{counts[OK]:,} other operations answered, {counts[REFUSED]:,} refused, {counts[UNKNOWN]:,} unknown\n"
            f"  {Bank.summary(self.banks)}\n"
            f"  busy slots changed their owner at least {self.probe.owner_changes_count} times; "
            f"{self.cluster.leaders_found_moving_count} rounds of faults began in a move\n"
            f"  effective of begun: {faults}"
        )


def _keys(group, pattern):
    return wait_for(lambda: [ask(group[0], "KEYS", pattern)], "KEYS")[0]
