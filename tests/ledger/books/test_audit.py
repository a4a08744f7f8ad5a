"""The manual's ledger on two shards of three nodes: it pays once, and its audit finds what is wrong with the books.

`__main__.py` runs this with the pinned redis-py, and gives it the server's binary.
"""

import contextlib
import itertools
import os
import random
import shutil
import subprocess
import sys
import threading
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from decimal import Decimal
from unittest import mock

import redis
from servers import doctor_program, manual
from servers.shards import WAIT_SECONDS_MAX, Deployment, slot_of_tag, wait_for


class Crash(Exception):
    """The application's process ends."""


class Books:
    """Each check gets banks of its own. Every bank has `ann` with 100.00, `bob` with nothing, and `cash`."""

    def __init__(self, deployment):
        self.program, self.deployment = manual.program("ledger.py"), deployment
        self.slots, self.tags = deployment.await_plans()["slots"], (f"b{number}" for number in itertools.count())
        self.archive = deployment.groups[0].directory / "archive"
        self.program.retried.__globals__["RETRY_SECONDS_MAX"] = WAIT_SECONDS_MAX
        self.connect()

    def connect(self):
        port = self.deployment.groups[0].leader().port
        self.client = self.program.retried(redis.RedisCluster)("127.0.0.1", port)
        self.ledger = self.program.Ledger(self.client)

    def call(self, *words):
        return self.deployment.call_by_key(*words)

    def once(self, command, key, *words):
        """For a command that an election must not repeat."""
        return self.call("ONCE", f"{key}:{uuid.uuid4()}", 10 * WAIT_SECONDS_MAX * 1000, command, key, *words)

    def deliver(self, bank, remaining=()):
        def attempt():
            with contextlib.suppress(ExceptionGroup):
                self.ledger.deliver(bank)
            return self.ledger.pending(bank, "outbox") == list(remaining)

        wait_for(attempt, "the delivery")

    def bank(self, shard=1):
        ranges = [range(it["first"], it["last"] + 1) for it in self.slots if it["shard"] == shard]
        bank = next(f"{{{tag}}}" for tag in self.tags if any(slot_of_tag(tag) in it for it in ranges))
        for name, kind in ("ann", "customer"), ("bob", "customer"), ("cash", "external"):
            self.ledger.open(bank + name, "EUR", kind)
        self.ledger.pay(self.transfer("deposit", f"{bank}cash", f"{bank}ann", "100.00"))
        return bank

    def transfer(self, number, payer, payee, amount):
        return self.program.Transfer(str(number), payer, payee, amount, "EUR")

    def balances(self, *banks):
        return [self.ledger.balance(bank + name) for bank in banks for name in ("ann", "bob")]

    @property
    def url(self):
        group = self.deployment.groups[0]
        return f"redis://{next(node for node in group.nodes if node.alive()).address}"

    def archive_all(self, *banks, flags=()):
        patterns = [word for bank in banks for word in ("--pattern", f"{bank}journal")]
        command = ["holdfast-doctor", "journal", "archive", self.url, "--to", self.archive, "--older-than", "0s"]
        done = subprocess.run([*command, *patterns, *flags], capture_output=True, timeout=WAIT_SECONDS_MAX, check=False)
        assert done.returncode == 0, done

    def trim(self, bank):
        """Archives the whole journal. Its last entry may first have to become a millisecond old."""
        wait_for(lambda: self.archive_all(bank) or self.call("XLEN", f"{bank}journal") == 0, "an empty journal")

    def audit(self, *banks, since=None, archive=None):
        return self.program.Audit(self.ledger, list(banks), str(archive or self.archive), self.url).run(since)

    def findings(self, *banks, **options):
        try:
            self.audit(*banks, **options)
        except self.program.AuditFailed as failure:
            assert failure.args
            return list(failure.args)
        return []

    def expect(self, banks, *findings, since=None):
        found = self.findings(*banks, since=since)
        assert sorted(found) == sorted(findings), found

    @contextlib.contextmanager
    def fault(self, position, error):
        """The client's command at this position takes effect, but raises `error`. Yields whether it was reached."""
        execute, positions, reached = self.client.execute_command, itertools.count(), threading.Event()

        def faulty(*words, **options):
            reply = execute(*words, **options)
            if next(positions) == position:
                reached.set()
                raise error
            return reply

        with mock.patch.object(self.client, "execute_command", faulty), contextlib.suppress(Crash):
            yield reached

    def send_only(self, transfer):
        """Crashes between the two banks' steps."""
        with mock.patch.object(self.ledger, "_deliver", side_effect=Crash):
            fails(Crash, "", self.ledger.pay, transfer)


def fails(kind, message, call, *arguments):
    try:
        call(*arguments)
    except kind as error:
        assert message in str(error), error
    else:
        raise AssertionError(f"{call.__name__}{arguments} has succeeded")


def amounts_are_exact(books):
    bank, large = books.bank(), "9" * 30 + "." + "9" * 18
    books.trim(bank)
    books.ledger.open(f"{bank}zoë \"z\"", "EUR")
    books.ledger.pay(books.transfer("ü", f"{bank}cash", f"{bank}zoë \"z\"", large))
    books.ledger.pay(books.transfer(2, f"{bank}zoë \"z\"", f"{bank}bob", large))
    books.ledger.pay(books.transfer(3, f"{bank}ann", f"{bank}bob", "0." + "0" * 17 + "1"))
    assert books.balances(bank) == [Decimal("99." + "9" * 18), 10**30]
    books.expect([bank])
    for amount in 0.1, "0", "-1", "1e2", "NaN", "1,50", "1\n", "٣", "0." + "1" * 19:
        fails(ValueError, "", books.transfer, 4, f"{bank}ann", f"{bank}bob", amount)
    for payer in "ann", "{}ann", f"{bank}/held/EUR":
        fails(ValueError, "must look like", books.transfer, 4, payer, f"{bank}bob", "1")


def refusals_are_final(books):
    east, west, ledger, refused = books.bank(1), books.bank(2), books.ledger, books.program.Refused
    ledger.open(f"{west}usd", "USD")
    fails(refused, "another currency", ledger.open, f"{west}usd", "EUR")
    reasons = {
        books.transfer(1, f"{east}ann", f"{east}bob", "100.000000000000000001"): f"{east}ann lacks the funds",
        books.transfer(2, f"{east}ann", f"{west}eve", "1"): f"{west}eve is no account in EUR",
        books.transfer(3, f"{east}ann", f"{west}usd", "1"): f"{west}usd is no account in EUR",
        books.transfer(4, f"{west}usd", f"{west}bob", "1"): f"{west}usd is no account in EUR",
        books.transfer("deposit", f"{east}ann", f"{west}bob", "1"): "has been used differently",
    }
    for transfer, reason in reasons.items():
        fails(refused, reason, ledger.pay, transfer)
    ledger.pay(books.transfer(5, f"{east}cash", f"{east}ann", "1"))
    ledger.open(f"{west}eve", "EUR")
    for transfer, reason in reasons.items():
        fails(refused, reason, ledger.pay, transfer)
    # A retry may write the amount differently.
    ledger.pay(books.transfer(5, f"{east}cash", f"{east}ann", "1.00"))
    assert books.balances(east, west) == [101, 0, 100, 0]
    books.expect([east, west])


def holds_end_once(books):
    east, west, ledger, refused = books.bank(1), books.bank(2), books.ledger, books.program.Refused
    first, second = (books.transfer(number, f"{east}ann", f"{west}bob", "50") for number in (1, 2))
    fails(refused, "no such hold", ledger.capture, first)
    for hold in first, second:
        ledger.hold(hold)
    assert set(ledger.pending(east, "holds")) == {first, second}
    books.expect([east, west])
    fails(refused, "lacks the funds", ledger.pay, replace(first, id="3", amount="0.01"))
    fails(refused, "used differently", ledger.pay, first)
    fails(refused, "only 50 is held", ledger.capture, first, "50.01")
    fails(refused, "no such hold", ledger.void, replace(first, amount="100"))
    for _ in range(2):
        ledger.capture(first, "20.50")
        ledger.void(second)
        ledger.hold(first)
    fails(refused, "used differently", ledger.void, first)
    fails(refused, "used differently", ledger.capture, first)
    fails(refused, "used differently", ledger.capture, second)
    assert books.balances(east, west) == [Decimal("79.50"), 0, 100, Decimal("20.50")]
    assert ledger.pending(east, "holds") == []
    books.expect([east, west])


def each_step_survives_a_lost_reply_and_a_crash(books):
    east, west, ledger, done = books.bank(1), books.bank(2), books.ledger, []
    errors = [redis.ResponseError("UNKNOWN the leader has changed"), redis.ConnectionError(), Crash()]
    for error, call in itertools.product(errors, [ledger.pay, ledger.capture]):
        for position in itertools.count():
            transfer = books.transfer(len(done), f"{east}ann", f"{west}bob", "1")
            if call != ledger.pay:
                ledger.hold(transfer)
            with books.fault(position, error) as reached:
                call(transfer)
            if isinstance(error, Crash):
                if ledger.pending(east, "outbox"):
                    books.expect([east, west])
                is_sent = books.call("HEXISTS", f"{east}ids", f"{call.__name__}:{east}{transfer.id}")
                books.deliver(east)
                assert books.balances(west)[1] == len(done) + is_sent
                call(transfer)
            done.append((call, transfer))
            assert books.balances(east, west) == [100 - len(done), 0, 100, len(done)]
            if not reached.is_set():
                assert position >= 4
                break
    # Nothing expires or is archived that a late retry needs.
    for bank in east, west:
        books.trim(bank)
        assert books.call("TTL", f"{bank}ids") == -1
    for call, transfer in done:
        call(transfer)
    assert books.balances(east, west) == [100 - len(done), 0, 100, len(done)]
    books.expect([east, west])


def two_banks_send_their_transfer_9(books):
    east, north, west = books.bank(1), books.bank(1), books.bank(2)
    books.ledger.pay(books.transfer(9, f"{east}ann", f"{west}bob", "10.00"))
    books.ledger.pay(books.transfer(9, f"{north}ann", f"{west}bob", "20.00"))
    books.ledger.pay(books.transfer(9, f"{west}ann", f"{west}bob", "40.00"))
    assert books.balances(east, north, west) == [90, 0, 80, 0, 60, 70]
    books.expect([east, north, west])
    # The audit would notice if one credit passed for the other.
    dropped = books.transfer(10, f"{north}ann", f"{west}bob", "1")
    books.ledger.pay(replace(dropped, payer=f"{east}ann"))
    books.send_only(dropped)
    books.call("HDEL", f"{north}outbox", "10")
    books.expect([east, north, west], f"{north}: it has delivered {dropped}, which {west} has not received")


def an_undeliverable_transfer_delays_no_other(books):
    east, west, ledger = books.bank(1), books.bank(2), books.ledger
    stuck = books.transfer(1, f"{east}ann", f"{west}bob", "1")
    books.send_only(stuck)
    books.send_only(books.transfer(2, f"{east}ann", f"{west}ann", "2"))
    books.call("DEL", f"account:{west}bob")
    fails(ExceptionGroup, "transfers remain", ledger.deliver, east)
    fails(books.program.Undelivered, "is no account", ledger.pay, stuck)
    books.deliver(east, remaining=[stuck])
    gone = f"{west}: {west}bob was opened as EUR customer, but is ? ?"
    books.expect([east, west], gone, f"{west}: {west}bob has no balance, but its entries add up to 0")
    fails(books.program.Refused, "another currency or kind", ledger.open, f"{west}bob", "EUR", "external")
    ledger.open(f"{west}bob", "EUR")
    books.deliver(east)
    assert books.balances(east, west) == [97, 0, 102, 1]
    books.expect([east, west])


def bank_with_a_payment(books):
    """Its deposit is archived, and its payment of 30 is not. Returns the bank, and that entry's id and fields."""
    bank = books.bank()
    books.trim(bank)
    books.ledger.pay(books.transfer(1, f"{bank}ann", f"{bank}bob", "30"))
    books.expect([bank])
    [(position, fields)] = books.call("XRANGE", f"{bank}journal", "-", "+")
    return bank, position, fields


def wrong_balances(bank, paid):
    return [
        f"{bank}: {bank}ann has 70.00, but its entries add up to {100 - paid}.00",
        f"{bank}: {bank}bob has 30, but its entries add up to {paid}",
    ]


def audit_finds_a_lost_entry(books):
    bank, position, _ = bank_with_a_payment(books)
    books.call("XDEL", f"{bank}journal", position)
    books.expect([bank], f"{bank}: pay:{bank}1 is lost", *wrong_balances(bank, 0))
    # Two losses that cancel out.
    books.ledger.pay(books.transfer(2, f"{bank}bob", f"{bank}ann", "30"))
    books.call("XTRIM", f"{bank}journal", "MAXLEN", 0)
    books.expect([bank], f"{bank}: pay:{bank}1 is lost", f"{bank}: pay:{bank}2 is lost")


def audit_finds_a_doubled_entry(books):
    bank, _, fields = bank_with_a_payment(books)
    books.once("XADD", f"{bank}journal", "*", *fields)
    books.expect([bank], f"{bank}: pay:{bank}1 is doubled", *wrong_balances(bank, 60))
    # A second payment, which the balances agree with.
    bank, _, _ = bank_with_a_payment(books)
    books.trim(bank)
    books.call("HDEL", f"{bank}ids", f"pay:{bank}1")
    books.expect([bank], f"{bank}: pay:{bank}1 differs from what was booked")
    books.ledger.pay(books.transfer(1, f"{bank}ann", f"{bank}bob", "30"))
    books.expect([bank], f"{bank}: pay:{bank}1 is doubled")


def audit_finds_a_changed_entry(books):
    bank, position, fields = bank_with_a_payment(books)
    original, changed = dict(zip(fields[::2], fields[1::2], strict=True)), f"{bank}: pay:{bank}1 differs from what was booked"

    def rewrite(**changes):
        nonlocal position
        books.call("XDEL", f"{bank}journal", position)
        position = books.once("XADD", f"{bank}journal", "*", *itertools.chain(*(original | changes).items()))

    rewrite(amount="31")
    books.expect([bank], changed, *wrong_balances(bank, 31))
    rewrite(credit=f"{bank}cash")
    books.expect([bank], changed)
    rewrite(amount="3O")
    books.expect([bank], f"{bank}: entry {position} is malformed", f"{bank}: pay:{bank}1 is lost", *wrong_balances(bank, 0))
    # The balances are changed to match.
    rewrite(amount="31")
    books.call("HSET", f"account:{bank}ann", "balance", "69")
    books.call("HSET", f"account:{bank}bob", "balance", "31")
    books.expect([bank], changed)


def audit_finds_a_changed_account(books):
    bank, _, _ = bank_with_a_payment(books)
    for balance in "30.000000000000000001", "30,00", "3e1":
        books.call("HSET", f"account:{bank}bob", "balance", balance)
        books.expect([bank], f"{bank}: {bank}bob has {balance}, but its entries add up to 30")
    books.call("HSET", f"account:{bank}bob", "balance", "30", "currency", "USD")
    unknown = f"{bank}: {bank}bob has entries, but is no account in EUR"
    changed = f"{bank}: {bank}bob was opened as EUR customer, but is USD customer"
    books.expect([bank], f"{bank}: {bank}bob has 30, but its entries add up to 0", unknown, changed)


def a_changed_kind_allows_no_overdraft(books):
    bank, ledger, refused = books.bank(), books.ledger, books.program.Refused
    bob, overdraft = f"{bank}bob", books.transfer(1, f"{bank}bob", f"{bank}ann", "500")
    books.call("HSET", f"account:{bob}", "kind", "external")
    books.expect([bank], f"{bank}: {bob} was opened as EUR customer, but is EUR external")
    fails(refused, "lacks the funds", ledger.pay, overdraft)
    # The record of its opening is changed too, and both are changed back.
    books.call("HSET", f"{bank}accounts", bob, "EUR external")
    ledger.pay(replace(overdraft, id="2"))
    books.call("HSET", f"{bank}accounts", bob, "EUR customer")
    books.call("HSET", f"account:{bob}", "kind", "customer")
    books.expect([bank], f"{bank}: {bob} is overdrawn: its entries add up to -500")
    ledger.pay(books.transfer(3, f"{bank}cash", bob, "1"))
    fails(refused, "lacks the funds", ledger.pay, replace(overdraft, id="4", amount="1"))
    ledger.pay(books.transfer(5, f"{bank}cash", bob, "499"))
    books.expect([bank])


def a_hand_made_account_is_no_account(books):
    east, west, ledger, refused = books.bank(1), books.bank(2), books.ledger, books.program.Refused
    zed, unopened = f"{east}zed", f"{east}zed exists, but the ledger has not opened it"
    books.call("HSET", f"account:{zed}", "currency", "EUR", "kind", "customer", "balance", "1000")
    fails(refused, unopened, ledger.open, zed, "EUR")
    fails(KeyError, zed, ledger.balance, zed)
    for number, (payer, payee) in enumerate([(zed, f"{east}bob"), (f"{east}ann", zed), (f"{west}ann", zed)]):
        fails(refused, f"{zed} is no account in EUR", ledger.pay, books.transfer(number, payer, payee, "1"))
    books.expect([east, west], f"{east}: {unopened}", f"{east}: {zed} has 1000, but its entries add up to 0")
    books.call("DEL", f"account:{zed}")
    books.expect([east, west])


def typos_are_errors(books):
    bank, ledger = books.bank(), books.ledger
    for typo in bank.strip("{}"), "{typo}", f"{bank}ann":
        fails(ValueError, "there is no bank", ledger.deliver, typo)
        fails(ValueError, "there is no bank", ledger.pending, typo, "holds")
        books.expect([bank], f"the checkpoint has {typo}, which was not named", since={typo: "1-1"})
    for place in "hold", "ids":
        fails(ValueError, "the place must be", ledger.pending, bank, place)
    for last_id in "", None:
        gone = f"{bank}: it has been rewound: entry {last_id}, which the last audit saw, is gone"
        books.expect([bank], gone, since={bank: last_id})


def malformed_holds_and_outboxes_are_named(books):
    east, west, ledger = books.bank(1), books.bank(2), books.ledger
    ledger.hold(books.transfer(1, f"{east}ann", f"{west}bob", "1"))
    books.send_only(books.transfer(2, f"{east}ann", f"{west}bob", "2"))
    misplaced = books.call("HGET", f"{east}holds", "1")
    for place in "holds", "outbox":
        malformed = f"field 10 of {east}{place} is malformed"
        for value in "oops", "7", "{}", misplaced:
            books.call("HSET", east + place, "10", value)
            books.expect([east], f"{east}: cannot be audited: {malformed}")
            fails(ValueError, malformed, ledger.pending, east, place)
        books.call("HDEL", f"{east}holds", "10")
    wait_for(lambda: fails(ExceptionGroup, "remain", ledger.deliver, east) or books.balances(west)[1] == 2, "the delivery")


def audit_finds_changed_holds_and_outboxes(books):
    east, west = books.bank(1), books.bank(2)
    books.ledger.hold(books.transfer(1, f"{east}ann", f"{west}bob", "1"))
    books.once("RENAME", f"{east}holds", f"{east}outbox")
    forged = f"{east}: pay:{east}1 is in the outbox, but was not sent"
    books.expect([east, west], f"{east}: hold 1 disagrees with the journal", forged)


def audit_fails_if_it_cannot_look(books):
    def expect_blind(bank, reason, **options):
        [finding] = books.findings(bank, **options)
        assert finding.startswith(f"{bank}: cannot be audited: ") and reason in finding, finding

    books.expect([], "no bank was named")
    expect_blind("{typo}", "it has no journal")
    older = set(books.archive.glob("streams/*/*"))
    east, west = books.bank(1), books.bank(2)
    books.trim(east)
    [file] = set(books.archive.glob("streams/*/*")) - older
    expect_blind(east, "exit status", archive=books.archive.with_name("typo"))
    with mock.patch.dict(os.environ, PATH=str(books.archive)):
        expect_blind(east, "holdfast-doctor")
    for position in range(2):
        with books.fault(position, redis.ResponseError("NOPERM")):
            expect_blind(east, "NOPERM")
    content = file.read_bytes()
    file.unlink()
    expect_blind(east, "exit status 1")
    file.write_bytes(content[:-1] + bytes([content[-1] ^ 1]))
    expect_blind(east, "exit status 1")
    file.write_bytes(content)
    books.ledger.pay(books.transfer(1, f"{east}ann", f"{west}bob", "1"))
    books.expect([east], f"{east}: it deals with {west}, which was not named")
    books.expect([east, west])
    for key in f"account:{west}bob", f"{west}holds", f"{west}ids":
        books.call("SET", key, "oops")
        expect_blind(west, "WRONGTYPE")
    books.call("DEL", f"{east}journal")
    expect_blind(east, "it has no journal")


def audit_passes_under_load_and_a_failover(books):
    banks, ledger, stopped, paid = [books.bank(shard) for shard in (1, 2, 2)], books.ledger, threading.Event(), []
    accounts = [bank + name for bank in banks for name in ("ann", "bob")]

    def work(seed):
        chance = random.Random(seed)
        for number in itertools.takewhile(lambda _: not stopped.is_set(), itertools.count()):
            transfer = books.transfer(f"{seed}-{number}", *chance.sample(accounts, 2), f"{chance.randint(0, 19)}.07")
            with contextlib.suppress(books.program.Refused):
                if (ending := chance.choice([None, ledger.capture, ledger.void])) is None:
                    ledger.pay(transfer)
                else:
                    ledger.hold(transfer)
                    ending(transfer)
                paid.extend([transfer] * (ending != ledger.void))

    def audit_after_progress(since):
        count = len(paid)
        wait_for(lambda: len(paid) > count + 10 or any(it.done() for it in workers), "transfers")
        archiver = pool.submit(books.archive_all, *banks)
        checkpoint = books.audit(*banks, since=since)
        archiver.result()
        return checkpoint

    group = books.deployment.groups[1]
    with ThreadPoolExecutor(4) as pool:
        workers = [pool.submit(work, seed) for seed in range(3)]
        try:
            checkpoint = audit_after_progress(None)
            group.leader().kill()
            audit_after_progress(books.audit(*banks, since=checkpoint))
        finally:
            stopped.set()
    for worker in workers:
        worker.result()
    want = Counter({f"{bank}ann": 100 for bank in banks})
    for transfer in paid:
        want.update({transfer.payer: -Decimal(transfer.amount), transfer.payee: Decimal(transfer.amount)})
    assert books.balances(*banks) == [want[it] for it in accounts]
    assert not any(ledger.pending(bank, place) for bank in banks for place in ("holds", "outbox"))
    books.expect(banks)


def audit_finds_a_rewound_shard(books):
    """Shard 2 returns to an old copy of its directories."""
    group, copy = books.deployment.groups[1], books.archive.with_name("copy")

    def restart_after(change):
        group.kill()
        change()
        group.start()
        group.leader()
        books.connect()

    def put_back():
        shutil.rmtree(group.directory)
        copy.rename(group.directory)

    sender, receiver, alone = (books.bank(2) for _ in range(3))
    payees_bank, payers_bank = books.bank(1), books.bank(1)
    restart_after(lambda: shutil.copytree(group.directory, copy))
    sent = books.transfer(1, f"{sender}ann", f"{payees_bank}bob", "10")
    received = books.transfer(1, f"{payers_bank}ann", f"{receiver}bob", "20")
    local = books.transfer(1, f"{alone}ann", f"{alone}bob", "30")
    for transfer in sent, received, local:
        books.ledger.pay(transfer)
    books.trim(alone)
    checkpoint = books.audit(alone)
    restart_after(put_back)
    books.expect([sender, payees_bank], f"{payees_bank}: it has received {sent}, which {sender} has not sent")
    books.expect([payers_bank, receiver], f"{payers_bank}: it has delivered {received}, which {receiver} has not received")
    # New entries do not hide it.
    books.ledger.pay(replace(local, id="2"))
    [finding] = books.findings(alone)
    assert "cannot be audited" in finding and "--rewind" in finding, finding
    # The manual's remedy.
    books.archive_all(alone, flags=["--rewind"])
    gone = f"{alone}: it has been rewound: entry {checkpoint[alone]}, which the last audit saw, is gone"
    books.expect([alone], gone, since=checkpoint)
    for transfer in sent, received, local:
        books.ledger.pay(transfer)
    assert books.balances(sender, payees_bank, payers_bank, receiver) == [90, 0, 100, 10, 80, 0, 100, 20]
    books.expect([sender, payees_bank, payers_bank, receiver, alone])


def audit_fails_with_a_shard_down(books):
    bank = books.bank(2)
    books.deployment.groups[1].kill()
    with mock.patch.dict(books.program.retried.__globals__, RETRY_SECONDS_MAX=0):
        [finding] = books.findings(bank)
    assert finding.startswith(f"{bank}: cannot be audited: "), finding


# The first one creates the archive, and the last one leaves a shard down.
CHECKS = [
    amounts_are_exact,
    refusals_are_final,
    holds_end_once,
    each_step_survives_a_lost_reply_and_a_crash,
    two_banks_send_their_transfer_9,
    an_undeliverable_transfer_delays_no_other,
    audit_finds_a_lost_entry,
    audit_finds_a_doubled_entry,
    audit_finds_a_changed_entry,
    audit_finds_a_changed_account,
    a_changed_kind_allows_no_overdraft,
    a_hand_made_account_is_no_account,
    typos_are_errors,
    malformed_holds_and_outboxes_are_named,
    audit_finds_changed_holds_and_outboxes,
    audit_fails_if_it_cannot_look,
    audit_passes_under_load_and_a_failover,
    audit_finds_a_rewound_shard,
    audit_fails_with_a_shard_down,
]


def main(binary):
    with Deployment(binary, 2, options=("--wal-segment-bytes", "4mb")) as deployment:
        programs = deployment.groups[0].directory / "bin"
        programs.mkdir()
        (programs / "holdfast-doctor").symlink_to(doctor_program())
        deployment.add(deployment.groups[1:])
        with mock.patch.dict(os.environ, PATH=f"{programs}{os.pathsep}{os.environ['PATH']}"):
            books = Books(deployment)
            for it in CHECKS:
                began = time.monotonic()
                it(books)
                print(f"ok     {it.__name__} ({time.monotonic() - began:.1f} s)", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
