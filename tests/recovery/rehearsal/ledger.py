"""The load: the manual's transfer between the fields of one hash, with a model of the balances."""

import collections
import contextlib
import random
import threading

from servers.background import in_background
from servers.resp3 import Client, ReplyError
from servers.shards import Deployment, wait_for

ACCOUNTS = "{bank}accounts"
JOURNAL = "{bank}journal"
OPENING_BALANCE = 1_000_000
PAUSE_SECONDS = 0.005
WAIT_SECONDS = 600
# Each transfer also writes this many other accounts, without changing them.
TOUCHED_COUNT = 20
TOUCH = "for _, field in ipairs(ARGV) do redis.call('HINCRBY', KEYS[1], field, 0) end"


def account(number: int) -> str:
    """The field of an account."""
    return f"account:{number:012}"


class Ledger:
    """Repeats each transfer, at any node, until it is acknowledged."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.accounts_count = deployment.call_by_key("HLEN", ACCOUNTS)
        self.old_entries_count = deployment.call_by_key("XLEN", JOURNAL)
        self.balances: dict[str, int] = collections.defaultdict(lambda: OPENING_BALANCE)
        self.transfers_count = 0
        self.port = deployment.nodes[0].port

    def running(self) -> contextlib.AbstractContextManager:
        """Transfers until the end of the block, and at least once."""

        def run(ended: threading.Event) -> None:
            self._transfer()
            while not ended.wait(PAUSE_SECONDS):
                self._transfer()

        return in_background(run)

    def _transfer(self) -> None:
        payer, payee, *others = map(account, random.sample(range(self.accounts_count), 2 + TOUCHED_COUNT))
        amount = random.randint(1, 100)
        self.balances[payer] -= amount
        self.balances[payee] += amount
        self.transfers_count += 1
        replies = wait_for(lambda: self._attempt(payer, payee, amount, others), "a transfer", WAIT_SECONDS)
        assert (replies[1], replies[-1]) == (self.balances[payer], self.balances[payee]), replies

    def _attempt(self, payer: str, payee: str, amount: int, others: list[str]) -> object:
        try:
            with Client(self.port, timeout=5) as client:
                client("MULTI")
                client("ONCE", f"{{bank}}transfer:{self.transfers_count}", 86_400_000)
                client("HINCRBY", ACCOUNTS, payer, -amount)
                client("ASSERT", ACCOUNTS, "HGET", payer, "GE", 0)
                client("XADD", JOURNAL, "*", "id", self.transfers_count, "from", payer, "to", payee, "amount", amount)
                client("EVAL", TOUCH, 1, ACCOUNTS, *others)
                client("HINCRBY", ACCOUNTS, payee, amount)
                return client("EXEC")
        except (OSError, ReplyError) as error:
            assert ": OOM " not in str(error), error
            is_moved = ": MOVED " in str(error)
            any_port = random.choice(self.deployment.groups[0].nodes).port
            self.port = int(str(error).rpartition(":")[2]) if is_moved else any_port
            raise

    def check(self) -> None:
        """Each transfer has happened exactly once."""
        call = self.deployment.call_by_key
        assert call("HMGET", ACCOUNTS, *self.balances) == [str(balance) for balance in self.balances.values()]
        assert call("HLEN", ACCOUNTS) == self.accounts_count
        assert call("XLEN", JOURNAL) == self.old_entries_count + self.transfers_count
