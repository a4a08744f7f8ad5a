"""A built-in ledger with its archive, as a test of the doctor sees it."""

import hashlib
import json
import subprocess
from pathlib import Path

from servers import repository_root
from servers.polling import WAIT_SECONDS_MAX

SMALL_JOURNAL = ("--holdfast-ledger-journal-bytes", "4kb")
# What `record.py` has made, and the options for a directory that ages.
RECORDED = repository_root() / "tests" / "fixtures" / "ledgers-level-8.tar.xz"
DECADES_SECONDS = 2_000_000_000
RECORDED_OPTIONS = (
    *("--holdfast-clock-ahead-max", "0"),
    *("--holdfast-ledger-id-seconds", str(DECADES_SECONDS)),
    *("--holdfast-history-seconds", str(DECADES_SECONDS)),
)


def volumes_of(node):
    return sorted(Path(node.directory).glob("volumes/*.vol"))


class Wallet:
    """`call` sends a command. The doctor connects to `url`."""

    def __init__(self, doctor, directory, call, url, name):
        self.doctor, self.directory, self.call, self.url, self.name = doctor, directory, call, url, name
        self.prefix = f"hf-ledger::{name}:" if "{" in name else f"hf-ledger:{{{name}}}:"
        self.journal, self.accounts, self.holds = (self.prefix + part for part in ("journal", "accounts", "holds"))
        self.archived = ("--archive", directory / "archive")

    def __call__(self, command, *words):
        return self.call(f"LEDGER.{command}", self.name, *words)

    def fill(self, hold_seconds=3600):
        """Makes 13 entries of every kind but `expire`, and leaves two holds open."""
        self("OPEN", "cash", "EUR", "OVERDRAFT", "UNLIMITED")
        self("OPEN", "ann", "EUR")
        self("OPEN", "bob", "EUR", "OVERDRAFT", "5")
        self("OPEN", "yen", "JPY", "DECIMALS", 0)
        self("TRANSFER", "top-up", "cash", "ann", "100", "MEMO", "first")
        self("TRANSFER", "split", "ann", "bob", "10.50", "AND", "bob", "ann", "0.25")
        self("SET", "yen", "OVERDRAFT", "7", "FROZEN", "YES")
        self("HOLD", "captured", "ann", "bob", "20", "MEMO", "hotel")
        self("CAPTURE", "captured", "15")
        self("HOLD", "voided", "ann", "bob", "3")
        self("VOID", "voided")
        self("HOLD", "open-1", "ann", "bob", "1", "EX", hold_seconds)
        self("HOLD", "open-2", "ann", "cash", "2")
        return self

    def run(self, *words, status=0):
        """Returns the doctor's output and its messages."""
        command = [self.doctor, *map(str, words)]
        done = subprocess.run(command, cwd=self.directory, capture_output=True, timeout=WAIT_SECONDS_MAX, check=False)
        output, messages = done.stdout.decode(), done.stderr.decode()
        assert done.returncode in (status if isinstance(status, tuple) else (status,)), (done.returncode, output, messages)
        return output, messages

    def archive(self, *flags, **expected):
        targets = ("--to", self.archived[1], "--pattern", self.journal)
        self.run("journal", "archive", self.url, *targets, "--older-than", "0s", *flags, **expected)

    def files(self):
        """Those of its journal in the archive."""
        digest = hashlib.sha256(self.journal.encode()).hexdigest()
        return sorted(self.archived[1].glob(f"streams/0-{digest}/*"))

    def audit(self, *flags, **expected):
        return "".join(self.run("ledger", "audit", self.url, self.name, *flags, **expected))

    def report(self, command, *flags, source=None, **expected):
        return self.run("ledger", command, source or self.url, self.name, *flags, **expected)

    def rows(self, command, *flags, **source):
        """What `balances` or `export` writes."""
        output, _ = self.report(command, "--to", "json", *flags, **source)
        return [json.loads(line) for line in output.split("\n")[:-1]]

    def statement(self, account, *flags):
        output, messages = self.run("ledger", "statement", self.url, self.name, account, "--json", *flags)
        assert all(line.startswith("time: ") for line in messages.splitlines()), messages
        return [json.loads(line) for line in output.split("\n")[:-1]]

    def refused_statement(self, account, *flags, status):
        """Returns the message. Nothing may be printed."""
        output, messages = self.run("ledger", "statement", self.url, self.name, account, *flags, status=status)
        assert output == ""
        return messages

    def entries(self):
        return self.call("XRANGE", self.journal, "-", "+")

    def rewrite_journal(self, entries):
        """Replaces the journal by these pairs of an id and its words."""
        self.call("DEL", self.journal)
        for entry, words in entries:
            self.call("XADD", self.journal, entry, *words)
