"""Writers that transfer money, and their own record of what was acknowledged."""

import dataclasses
import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from servers.resp3 import Client, ReplyError
from servers.shards import spread_tags, wait_for

from .scene import expect_intact

BANKS = [f"{{{tag}}}" for tag in spread_tags(4)]
ACCOUNTS = {bank: [f"{bank}acct:{number}" for number in range(100)] for bank in BANKS}
OPENING_BALANCE = 1_000_000
_OPEN_ALL = "for _, name in ipairs(ARGV) do redis.call('LEDGER.OPEN', KEYS[1], name, 'EUR', 'DECIMALS', 0, 'OVERDRAFT', 'UNLIMITED') end"
_READ_ALL = "local found = {} for i, name in ipairs(ARGV) do found[i] = redis.call('LEDGER.BALANCE', KEYS[1], name) end return found"


@dataclasses.dataclass
class Transfer:
    bank: str
    id: str
    payer: str
    payee: str
    amount: int
    # None while the outcome is unknown.
    acknowledged_ms: float | None = None


class Ledger:
    """Balances in plain keys. One writer for each bank runs from `with` until `stop`."""

    def __init__(self, deployment, seed):
        self.deployment, self.seed, self.transfers = deployment, seed, []
        self.stopped, self.pool = threading.Event(), ThreadPoolExecutor(len(BANKS))

    def __enter__(self):
        for bank in BANKS:
            self._open(bank)
        self.writers = [self.pool.submit(self._write, bank) for bank in BANKS]
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        self.stopped.set()
        self.pool.shutdown()
        for writer in self.writers:
            writer.result()

    def await_transfers(self, count):
        """Waits until each bank has begun this many more."""
        first = len(self.transfers)
        wait_for(lambda: all(sum(it.bank == bank for it in self.transfers[first:]) > count for bank in BANKS), "transfers")

    def _open(self, bank):
        self.deployment.call_by_key("MSET", *(word for account in ACCOUNTS[bank] for word in (account, OPENING_BALANCE)))

    def _write(self, bank):
        chance, transfer, ids = random.Random(f"{self.seed}{bank}"), None, itertools.count()
        for node in itertools.cycle(self.deployment.nodes):
            try:
                with Client(node.port) as client:
                    while not self.stopped.wait(0.002):
                        if transfer is None:
                            transfer = Transfer(bank, f"{bank}op:{next(ids)}", *chance.sample(ACCOUNTS[bank], 2), chance.randint(1, 99))
                            self.transfers.append(transfer)
                        self._send(client, transfer)
                        transfer = None
            except (OSError, ReplyError):
                pass  # ONCE makes it safe to repeat the transfer at the next node.
            if self.stopped.wait(0.01):
                return

    def _send(self, client, transfer):
        client("MULTI")
        client("ONCE", transfer.id, 3_600_000)
        client("ATOMIC")
        self._book(client, transfer)
        client("EXEC")
        transfer.acknowledged_ms = time.time() * 1000

    def _book(self, client, transfer):
        """An overdraft is allowed, so that transfers go on after a flush."""
        client("DECRBY", transfer.payer, transfer.amount)
        client("INCRBY", transfer.payee, transfer.amount)
        client("XADD", f"{transfer.bank}journal", "*", "id", transfer.id)

    def audit(self):
        """Returns the acknowledged transfers that no journal has, and the accounts that the journals do not explain."""
        call = self.deployment.call_by_key
        journal = [fields[1] for bank in BANKS for _, fields in call("XRANGE", f"{bank}journal", "-", "+")]
        recorded = set(journal)
        assert len(journal) == len(recorded), "a transfer ran twice"
        balances = {account: OPENING_BALANCE for accounts in ACCOUNTS.values() for account in accounts}
        for transfer in self.transfers:
            if transfer.id in recorded:
                balances[transfer.payer] -= transfer.amount
                balances[transfer.payee] += transfer.amount
        found = {name: value for names in ACCOUNTS.values() for name, value in zip(names, call("MGET", *names), strict=True)}
        lost = [it for it in self.transfers if it.acknowledged_ms and it.id not in recorded]
        return lost, {account for account, balance in balances.items() if found[account] != str(balance)}


class BuiltInLedger(Ledger):
    """Each transaction also books its transfer in the bank's built-in ledger, whose accounts start at 0."""

    def _open(self, bank):
        super()._open(bank)
        self.deployment.call_by_key("EVAL", _OPEN_ALL, 1, bank, *ACCOUNTS[bank])

    def _book(self, client, transfer):
        super()._book(client, transfer)
        client("LEDGER.TRANSFER", transfer.bank, transfer.id, transfer.payer, transfer.payee, transfer.amount)

    def audit(self):
        """Also checks that each built-in ledger is intact, and has the same transfers and balances as the plain keys."""
        call = self.deployment.call_by_key
        lost, wrong = super().audit()
        for bank, names in ACCOUNTS.items():
            assert _ids_in(call("XRANGE", f"hf-ledger::{bank}:journal", "-", "+")) == _ids_in(call("XRANGE", f"{bank}journal", "-", "+"))
            pairs = zip(names, call("EVAL", _READ_ALL, 1, bank, *names), call("MGET", *names), strict=True)
            wrong |= {name for name, built_in, plain in pairs if str(OPENING_BALANCE + int(built_in)) != plain}
            expect_intact(self.deployment, bank)
        return lost, wrong


def _ids_in(journal):
    entries = (dict(zip(words[::2], words[1::2], strict=True)) for _, words in journal)
    return [entry["id"] for entry in entries if "id" in entry]
