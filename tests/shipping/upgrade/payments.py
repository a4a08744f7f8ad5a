"""Pays in built-in ledgers as an application does: each call is sent again until it has a reply."""

import itertools
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, Self

from servers.polling import wait_for

from .members import IDS, Cluster

PAUSE_SECONDS = 0.02
PAYMENTS_PER_STEP = 5
# Sends a command until it succeeds, and returns its reply.
Call = Callable[..., Any]


class Payer:
    """Pays 1 after 1 from `bank` to an account of its own: in turn by a transfer, and by a hold and its capture.

    Its ids are UUIDs in capitals. A ledger files their records under another spelling.
    """

    def __init__(self, call: Call, ledger: str, account: str) -> None:
        self.call, self.ledger, self.account = call, ledger, account
        self.replies: list[tuple[tuple, str]] = []
        self.paid_count = 0
        call("LEDGER.OPEN", ledger, "bank", "EUR", "OVERDRAFT", "UNLIMITED")
        call("LEDGER.OPEN", ledger, account, "EUR")

    def pay_until(self, stopping: threading.Event) -> None:
        for is_direct in itertools.cycle((True, False)):
            if stopping.is_set():
                return
            payment = (self.ledger, str(uuid.uuid4()).upper())
            leg = ("bank", self.account, 1)
            transfer, hold = ("LEDGER.TRANSFER", *payment, *leg), ("LEDGER.HOLD", *payment, *leg)
            for command in [transfer] if is_direct else [hold, ("LEDGER.CAPTURE", *payment)]:
                self.replies.append((command, self.call(*command)))
            self.paid_count += 1
            time.sleep(PAUSE_SECONDS)

    def check(self) -> None:
        """Each resend gets its first reply, and each payment has paid once."""
        for command, first_reply in self.replies:
            assert self.call(*command) == first_reply, command
        assert self.call("LEDGER.BALANCE", self.ledger, self.account) == f"{self.paid_count}.00"
        assert self.call("LEDGER.ACCOUNT", self.ledger, "bank")["held"] == "0.00"

    def check_other_spelling(self) -> None:
        """A resend without hyphens and capitals gets the first reply too."""
        for (name, ledger, payment_id, *terms), first_reply in self.replies:
            assert self.call(name, ledger, uuid.UUID(payment_id).hex, *terms) == first_reply, payment_id
        self.check()


class Payments:
    """Runs the payers for the duration of a `with` block."""

    def __init__(self, payers: list[Payer]) -> None:
        self.payers = payers
        self.stopping = threading.Event()
        self.pool = ThreadPoolExecutor(len(payers))
        self.runs: list[Future] = []

    @classmethod
    def through_each_node(cls, cluster: Cluster) -> Self:
        """One payer for each node, all in one ledger."""

        def call(node: int, *words: object) -> Any:
            return wait_for(lambda: [cluster.nodes[node].call(*words)], f"{words} at node {node}")[0]

        return cls([Payer(partial(call, node), "wallet", f"payee-{node}") for node in IDS])

    def __enter__(self) -> Self:
        self.runs = [self.pool.submit(payer.pay_until, self.stopping) for payer in self.payers]
        return self

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.pool.shutdown()
        for run in self.runs:
            run.result()

    def wait_for_progress(self) -> None:
        goals = [(payer, payer.paid_count + PAYMENTS_PER_STEP) for payer in self.payers]
        wait_for(lambda: all(payer.paid_count >= goal for payer, goal in goals), "payments of all payers")

    def check(self) -> None:
        for payer in self.payers:
            payer.check()

    def check_other_spelling(self) -> None:
        for payer in self.payers:
            payer.check_other_spelling()
