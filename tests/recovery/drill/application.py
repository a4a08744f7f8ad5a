"""An application that is made of the manual's recipes, and a change consumer that mirrors its accounts."""

import itertools
import random
import re
import threading
import time
from decimal import Decimal
from typing import Any

from servers import manual, repository_root
from servers.resp3 import ReplyError
from servers.shards import Deployment, spread_tags, wait_for

BANKS = [f"{{{tag}}}" for tag in spread_tags(8)]
ACCOUNTS = {bank: [f"{bank}acct:{number}" for number in range(3)] for bank in BANKS}
OPENING_BALANCE = Decimal("1000000.00")
LOGIN = {"username": "clerk", "password": "second"}
# Unlike XGROUP CREATE alone, this is safe to repeat.
_START_AT_END = "redis.pcall('XGROUP', 'CREATE', KEYS[1], 'mirror', '$') return redis.call('XGROUP', 'SETID', KEYS[1], 'mirror', '$')"
_RECIPE = re.compile(r"^<!-- run -->\n```python\n(.*?)^```", re.MULTILINE | re.DOTALL)


class Application:
    """Each step logs a session in, makes a transfer, and logs the previous session out."""

    def __init__(self, deployment: Deployment, chance: random.Random) -> None:
        self.deployment, self.chance, self.ids = deployment, chance, itertools.count()
        # For each id: the payer's bank, and when the step began and ended.
        self.steps: dict[int, tuple[str, float, float]] = {}
        self.connect()
        for bank, accounts in ACCOUNTS.items():
            self.ledger.open(f"{bank}cash", "EUR", "external")
            for name in accounts:
                self.ledger.open(name, "EUR")
                self.ledger.pay(self.program.Transfer(name, f"{bank}cash", name, str(OPENING_BALANCE), "EUR"))

    def connect(self) -> None:
        # Imported late, because the test first puts a pinned version on the path.
        import redis

        self.errors = (redis.RedisError, redis.exceptions.RedisClusterException)
        options: dict[str, Any] = {"port": self.deployment.nodes[0].port, "decode_responses": True, **LOGIN}
        self.client: Any = wait_for(lambda: redis.RedisCluster("127.0.0.1", **options), "a client", tolerated=self.errors)
        self.recipes: dict[str, Any] = {"redis": redis, "client": self.client}
        sessions = (repository_root() / "docs" / "recipes.md").read_text().partition("## A ledger")[0]
        for code in _RECIPE.findall(sessions):
            exec(code, self.recipes)  # noqa: S102 (the code of the manual is what is tested)
        self.program = manual.program("ledger.py")
        self.ledger = self.program.Ledger(self.client)

    def call(self, recipe: str, *arguments: object) -> None:
        """Every recipe is safe to repeat."""
        wait_for(lambda: [self.recipes[recipe](*arguments)], recipe, tolerated=self.errors)

    def deliver(self, bank: str) -> None:
        wait_for(lambda: [self.ledger.deliver(bank)], "an empty outbox", tolerated=(*self.errors, ExceptionGroup))

    def step(self, bank: str) -> None:
        number, began_ms, other = next(self.ids), time.time() * 1000, self.chance.choice(BANKS)
        payer, payee = self.chance.choice(ACCOUNTS[bank]), self.chance.choice(ACCOUNTS[other])
        amount = Decimal(self.chance.randint(1, 9999)) / 100
        self.call("log_in", f"session:{number}", payer)
        transfer = self.program.Transfer(str(number), payer, payee, str(amount), "EUR")
        wait_for(lambda: [self.ledger.pay(transfer)], "a transfer", tolerated=self.errors)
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

    def balances(self) -> dict[str, Decimal]:
        return {name: self.ledger.balance(name) for names in ACCOUNTS.values() for name in names}

    def audit(self) -> set[int]:
        """Checks each bank's balances against its journal. Returns the ids of the transfers that their payers have."""
        want, paid = {name: Decimal() for names in ACCOUNTS.values() for name in names}, set()
        for bank in BANKS:
            entries = [entry for _, entry in self.client.xrange(f"{bank}journal")]
            assert len(entries) == len({it["id"] for it in entries}), "a transfer ran twice"
            for entry in entries:
                if entry["debit"] in want:
                    want[entry["debit"]] -= Decimal(entry["amount"])
                    paid.add(int(entry["id"]))
                if entry["credit"] in want:
                    want[entry["credit"]] += Decimal(entry["amount"])
        assert self.balances() == want
        return paid


class Mirror:
    """Follows the change stream of every shard, and copies all accounts again after REWOUND."""

    def __init__(self, application: Application) -> None:
        self.application, self.deployment = application, application.deployment
        self.deployment.shard("EACH", "CHANGES", "CREATE", "changes", *(word for bank in BANKS for word in ("PREFIX", f"account:{bank}acct:")))
        self.streams = [group.leader().call("CHANGES", "LIST")[0]["key"] for group in self.deployment.groups]
        self._copy()

    def _copy(self) -> None:
        for stream in self.streams:
            self.deployment.call_by_key("EVAL", _START_AT_END, 1, stream)
        self.balances = self.application.balances()
        self.epochs = dict.fromkeys(self.balances, 0)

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
                key, epoch = change["key"].removeprefix("account:"), int(change.get("epoch", 1))
                if epoch >= self.epochs[key]:
                    self.epochs[key], self.balances[key] = epoch, Decimal(change["new:balance"])
        if rewound_count:
            self._copy()
        return rewound_count
