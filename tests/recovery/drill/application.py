"""An application that is made of the manual's recipes and built-in ledgers, and a change consumer that mirrors its accounts."""

import itertools
import random
import re
import threading
import time
from decimal import Decimal
from typing import Any, NamedTuple

from servers import repository_root
from servers.resp3 import ReplyError
from servers.shards import Deployment, spread_tags, wait_for

from .scene import expect_intact

# Each bank is a ledger with these accounts.
BANKS = [f"{{{tag}}}" for tag in spread_tags(8)]
ACCOUNTS = [f"acct:{number}" for number in range(3)]
OPENING_BALANCE = Decimal("1000000.00")
LOGIN = {"username": "clerk", "password": "second"}
# Unlike XGROUP CREATE alone, this is safe to repeat.
_START_AT_END = "redis.pcall('XGROUP', 'CREATE', KEYS[1], 'mirror', '$') return redis.call('XGROUP', 'SETID', KEYS[1], 'mirror', '$')"
_RECIPE = re.compile(r"^<!-- run -->\n```python\n(.*?)^```", re.MULTILINE | re.DOTALL)


class Payment(NamedTuple):
    """The arguments of the manual's `send`."""

    id: int
    source: str
    payer: str
    target: str
    payee: str
    amount: str


class Application:
    """Each step logs a session in, makes a payment, and logs the previous session out."""

    def __init__(self, deployment: Deployment, chance: random.Random) -> None:
        self.deployment, self.chance, self.ids = deployment, chance, itertools.count()
        self.payments: dict[int, Payment] = {}
        # For each id: the payer's bank, and when the step began and ended.
        self.steps: dict[int, tuple[str, float, float]] = {}
        self.connect()
        for bank in BANKS:
            for name in "cash", *(f"clearing:{other}" for other in BANKS if other != bank):
                self.ledger("OPEN", bank, name, "EUR", "OVERDRAFT", "UNLIMITED")
            for name in ACCOUNTS:
                self.ledger("OPEN", bank, name, "EUR")
                self.ledger("TRANSFER", bank, f"opening:{name}", "cash", name, OPENING_BALANCE)

    def connect(self) -> None:
        # Imported late, because the test first puts a pinned version on the path.
        import redis

        self.errors = (redis.RedisError, redis.exceptions.RedisClusterException)
        options: dict[str, Any] = {"port": self.deployment.nodes[0].port, "decode_responses": True, **LOGIN}
        self.client: Any = wait_for(lambda: redis.RedisCluster("127.0.0.1", **options), "a client", tolerated=self.errors)
        self.recipes: dict[str, Any] = {"redis": redis, "client": self.client}
        for page, function in ("recipes.md", "log_in"), ("ledger.md", "send"):
            [code] = (it for it in _RECIPE.findall((repository_root() / "docs" / page).read_text()) if f"def {function}(" in it)
            exec(code, self.recipes)  # noqa: S102 (the code of the manual is what is tested)

    def call(self, recipe: str, *arguments: object) -> None:
        """Every recipe is safe to repeat."""
        wait_for(lambda: [self.recipes[recipe](*arguments)], recipe, tolerated=self.errors)

    def ledger(self, command: str, *arguments: object) -> Any:
        words = (f"LEDGER.{command}", *map(str, arguments))
        return wait_for(lambda: [self.client.execute_command(*words)], words[0], tolerated=self.errors)[0]

    def pay(self, it: Payment) -> None:
        if it.source == it.target:
            self.ledger("TRANSFER", it.source, it.id, it.payer, it.payee, it.amount)
        else:
            self.call("send", *it)

    def finish_open_holds(self, bank: str) -> None:
        """The manual's remedy for a payment that was interrupted between two ledgers."""
        cursor = 0
        while True:
            cursor, ids = self.ledger("SCAN", bank, cursor, "HOLDS")
            for number in ids:
                self.pay(self.payments[int(number)])
            if int(cursor) == 0:
                return

    def step(self, bank: str) -> None:
        number, began_ms, other = next(self.ids), time.time() * 1000, self.chance.choice(BANKS)
        payer, payee = self.chance.sample(ACCOUNTS, 2)
        self.payments[number] = Payment(number, bank, payer, other, payee, str(Decimal(self.chance.randint(1, 9999)) / 100))
        self.call("log_in", f"session:{number}", payer)
        self.pay(self.payments[number])
        self.deployment.call_by_key("DEL", f"session:{number - 1}")
        self.steps[number] = (bank, began_ms, time.time() * 1000)

    def visit_all_banks(self) -> None:
        for bank in BANKS:
            self.step(bank)

    def run_until(self, stopped: threading.Event) -> None:
        while not stopped.is_set():
            self.visit_all_banks()

    def await_steps(self) -> None:
        """Waits until each bank has had a whole step."""
        for count in range(len(self.steps), len(self.steps) + len(BANKS) + 1):
            wait_for(lambda count=count: len(self.steps) > count, "a transfer")

    def balances(self) -> dict[tuple[str, str], Decimal]:
        return {(bank, name): Decimal(self.ledger("BALANCE", bank, name)) for bank in BANKS for name in ACCOUNTS}

    def balances_after_all_payments(self) -> dict[tuple[str, str], Decimal]:
        """By the application's own records."""
        balances = dict.fromkeys(itertools.product(BANKS, ACCOUNTS), OPENING_BALANCE)
        for it in self.payments.values():
            balances[it.source, it.payer] -= Decimal(it.amount)
            balances[it.target, it.payee] += Decimal(it.amount)
        return balances

    def audit(self) -> set[int]:
        """Checks each bank's balances against its journal. Returns the ids of the payments that their payers' banks have."""
        want, paid = dict.fromkeys(itertools.product(BANKS, ACCOUNTS), Decimal()), set()
        for bank in BANKS:
            expect_intact(self.deployment, bank)
            entries = [entry for _, entry in self.client.xrange(f"hf-ledger::{bank}:journal") if entry["kind"] != "open"]
            assert len(entries) == len({(it["kind"], it["id"]) for it in entries}), "a payment ran twice"
            paid |= {int(it["id"]) for it in entries if it["from"] in ACCOUNTS}
            for entry in (it for it in entries if it["kind"] != "hold"):
                if entry["from"] in ACCOUNTS:
                    want[bank, entry["from"]] -= Decimal(entry["amount"])
                if entry["to"] in ACCOUNTS:
                    want[bank, entry["to"]] += Decimal(entry["amount"])
        assert self.balances() == want
        return paid


class Mirror:
    """Follows the change stream of every shard, and copies the hashes of all accounts again after REWOUND."""

    KEYS = tuple(f"hf-ledger::{bank}:accounts" for bank in BANKS)

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.deployment.shard("EACH", "CHANGES", "CREATE", "changes", *(word for key in self.KEYS for word in ("PREFIX", key)))
        self.streams = [group.leader().call("CHANGES", "LIST")[0]["key"] for group in self.deployment.groups]
        self._copy()

    def _copy(self) -> None:
        for stream in self.streams:
            self.deployment.call_by_key("EVAL", _START_AT_END, 1, stream)
        self.hashes = self._originals()
        self.epochs = dict.fromkeys(self.KEYS, 0)

    def _originals(self) -> dict[str, dict[str, str]]:
        originals = {key: self.deployment.call_by_key("HGETALL", key) for key in self.KEYS}
        assert all(originals.values()), originals
        return originals

    def is_current(self) -> bool:
        return self.hashes == self._originals()

    def catch_up(self) -> int:
        """Returns how many shards have said that they were recovered."""
        rewound_count = 0
        for group, stream in zip(self.deployment.groups, self.streams, strict=True):
            try:
                reply = group.leader().call("XREADGROUP", "GROUP", "mirror", "worker", "NOACK", "STREAMS", stream, ">")
            except ReplyError as error:
                assert "REWOUND" in str(error), error
                rewound_count += 1
                continue
            for _, fields in reply[stream] if reply else []:
                change = dict(zip(fields[::2], fields[1::2], strict=True))
                key, epoch = change["key"], int(change.get("epoch", 1))
                if epoch >= self.epochs[key]:
                    self.epochs[key] = epoch
                    self.hashes[key] = {name.removeprefix("new:"): it for name, it in change.items() if name.startswith("new:")}
        if rewound_count:
            self._copy()
        return rewound_count
