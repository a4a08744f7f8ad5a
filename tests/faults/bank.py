"""The bank workload: tellers transfer between a few accounts, and a third of the transfers fail after their writes.

Every transfer is repeated with ONCE until its outcome is known. The sum must be constant, no balance negative, and the
journal must hold exactly the transfers that succeeded, and explain every balance that a teller was told.

Callers: `runs.py`, and `tests/sharding/resharding` while the accounts' slots move.
"""

import itertools
import re
import time

from failures import Stuck, require
from once_worker import OnceWorker

ACCOUNT_PREFIX = "bank-account-"
_ACCOUNTS_COUNT = 4
_OPENING_BALANCE = 1000
_TOTAL = _ACCOUNTS_COUNT * _OPENING_BALANCE
_AMOUNT_MAX = 50
_TELLERS_COUNT = 2
_PAUSE_SECONDS = 0.03
_TRANSFERS_PER_CHECK = 5

_SCRIPT = """redis.call('ATOMIC')
redis.call('XADD', KEYS[3], '*', 'id', ARGV[1], 'from', KEYS[1], 'to', KEYS[2], 'amount', ARGV[2])
local balances = {redis.call('DECRBY', KEYS[1], ARGV[2]), redis.call('INCRBY', KEYS[2], ARGV[2])}
if ARGV[3] == 'wrong type' then redis.call('INCR', KEYS[3]) end
if balances[1] < 0 then return redis.error_reply('OVERDRAFT no funds') end
return balances"""


class Bank:
    """The accounts of one hash tag, and their tellers."""

    def __init__(self, tag, cluster, seed):
        self.tellers = [Teller(f"bank-teller-{number}", tag, cluster, seed) for number in range(_TELLERS_COUNT)]
        first = self.tellers[0]
        pairs = itertools.chain(*((account, _OPENING_BALANCE) for account in first.accounts))
        first.expect(b"OK", (*first.once(), "MSET", *pairs))

    @staticmethod
    def summary(banks):
        tellers = [teller for bank in banks for teller in bank.tellers]
        done, failed = sum(len(it.done) for it in tellers), sum(it.rolled_back_count for it in tellers)
        return f"{done:,} bank transfers succeeded, and {failed:,} were rolled back"

    def audit(self):
        """Replays the journal, once the tellers have ended. Returns all balances that each account has had."""
        reader = self.tellers[0]
        done = {name: told for teller in self.tellers for name, told in teller.done.items()}
        if not (done and any(teller.rolled_back_count for teller in self.tellers)):
            raise Stuck(f"the bank {reader.tag} proves nothing: {self.summary([self])}")
        balances = dict.fromkeys(reader.accounts, _OPENING_BALANCE)
        statements = {account: [_OPENING_BALANCE] for account in reader.accounts}
        for entry, fields in reader.call(("XRANGE", reader.journal, "-", "+")):
            name, payer, payee, amount = (value.decode() for value in fields[1::2])
            require(name in done, f"journal entry {entry} repeats {name}, or that transfer was rolled back")
            balances[payer] -= int(amount)
            balances[payee] += int(amount)
            for account in (payer, payee):
                statements[account].append(balances[account])
            told, explained = done.pop(name), [balances[payer], balances[payee]]
            require(told == explained, f"{name} returned {told}, but the journal explains {explained}")
        require(not done, f"the journal lacks the acknowledged transfers {list(done)[:10]}")
        found = reader.read_balances()
        require(found == list(balances.values()), f"the balances are {found}, but the journal explains {balances}")
        return statements


class Teller(OnceWorker):
    """Transfers by transaction and by script, and now and then reads all balances."""

    # The faults of `runs.py` include full disks.
    retryable = re.compile(f"{OnceWorker.retryable.pattern}|MISCONF")

    def __init__(self, role, tag, cluster, seed):
        super().__init__(role, tag, cluster, seed)
        self.accounts = [self.key(f"{ACCOUNT_PREFIX}{number}") for number in range(_ACCOUNTS_COUNT)]
        self.journal = self.key("bank-journal")
        # The new balances of the payer and the payee, by the name of each transfer that succeeded.
        self.done = {}
        self.rolled_back_count = 0

    def step(self):
        time.sleep(_PAUSE_SECONDS)
        number = len(self.done) + self.rolled_back_count
        self._transfer(self.random.choice(("overdraft", "wrong type")) if number % 3 == 2 else "none")
        if number % _TRANSFERS_PER_CHECK == 0:
            self.read_balances()

    def read_balances(self):
        balances = [int(balance or 0) for balance in self.call(("MGET", *self.accounts))]
        require(sum(balances) == _TOTAL and min(balances) >= 0, f"the balances are {balances}, of {_TOTAL} in all")
        return balances

    def _transfer(self, failure):
        """A transfer without a planned failure may still overdraw the payer."""
        once, (payer, payee) = self.once(), self.random.sample(self.accounts, 2)
        name = once[1]
        amount = _TOTAL + 1 if failure == "overdraft" else self.random.randint(1, _AMOUNT_MAX)
        if self.random.random() < 0.5:
            commands = [(*once, "EVAL", _SCRIPT, 3, payer, payee, self.journal, name, amount, failure)]
            error = "WRONGTYPE" if failure == "wrong type" else "OVERDRAFT"
        else:
            entry = ("XADD", self.journal, "*", "id", name, "from", payer, "to", payee, "amount", amount)
            commands = [once, entry, ("DECRBY", payer, amount), ("INCRBY", payee, amount)]
            if failure == "wrong type":
                commands, error = [*commands, ("INCR", self.journal), ("ATOMIC", payer)], "ROLLEDBACK 5 WRONGTYPE"
            else:
                commands, error = [*commands, ("ASSERT", payer, "GET", "GE", 0)], "ROLLEDBACK 5 ASSERT failed"
        reply = self.call(*commands, expected_error=error)
        if isinstance(reply, str):
            self.rolled_back_count += 1
            return
        balances = reply if len(commands) == 1 else reply[2:4]
        require(failure == "none" and min(balances) >= 0, f"{commands} succeeded with {reply}")
        self.done[name] = balances
