"""The steps of docs/ledger-migration.md, on books as `ledger.py` stored them."""

import decimal
import itertools
import json
import re
import shlex
import subprocess
from unittest import mock

import pytest
from cluster.workers import packages
from servers.imports import importing_from
from servers.polling import WAIT_SECONDS_MAX

from .pages import ROOT

PAGE = (ROOT / "docs" / "ledger-migration.md").read_text(encoding="utf-8")
DECIMALS = {"EUR": 2, "ETH": 18}
LARGE = "123456789012345.123456789012345678"
# For each release: the balances, and the open holds with their payers, payees and amounts.
MOVED = {
    "0.5.0": (
        {"opening:EUR": "0.00", "{east}cash": "-100.00", "{east}ann": "85.00", "{west}bob": "15.00", "{west}for{east}": "0.00"},
        {"{east}held": ("{east}ann", "{west}bob", "20.00")},
    ),
    "0.7.0": (
        {
            "opening:EUR": "0.00",
            "{east}cash": "-100.00",
            "{east}ann": "58.60",
            "{west}bob": "41.40",
            "{west}eve": "0.00",
            "opening:ETH": "0." + "0" * 18,
            "{north}mint": f"-{LARGE}",
            "{north}joe": LARGE,
        },
        {
            "{east}3": ("{east}ann", "{west}bob", "50.00"),
            "{east}4": ("{east}cash", "{east}ann", "8.00"),
            "{west}3": ("{west}bob", "{west}eve", "34.40"),
        },
    ),
}


class Books:
    def __init__(self, node, doctor):
        self.node, self.doctor, self.client = node, doctor, node.redis_py()
        definitions = {"client": self.client}
        for code in re.findall(r"^<!-- run -->\n```python\n(.*?)^```", PAGE, re.MULTILINE | re.DOTALL):
            exec(code, definitions)  # noqa: S102 (the manual's code)
        self.move_over = definitions["move_over"]

    def load(self, release):
        """Returns the commands that have written the books. Entries are dated back, so that any clock finds them old."""
        commands = list(map(json.loads, (ROOT / "tests" / "fixtures" / f"ledger-{release}.jsonl").read_text().splitlines()))
        for words in commands:
            if words[0] == "XADD":
                ms, sequence = words[2].split("-")
                words[2] = f"{int(ms) - 10**12}-{sequence}"
            self.node.call(*words)
        return commands

    def old_keys(self):
        return {key: self.node.call("DUMP", key) for pattern in ("{*", "account:*") for key in self.node.call("KEYS", pattern)}

    def moved(self, name):
        def call(command, *words):
            return self.node.call(f"LEDGER.{command}", name, *words)

        self.run_doctor("ledger", "audit", f"redis://{self.node.address}", name)
        accounts, holds = (call("SCAN", 0, kind, "COUNT", 1000)[1] for kind in ("ACCOUNTS", "HOLDS"))
        return (
            {account: call("BALANCE", account) for account in accounts},
            {hold: tuple(call("GET", hold)[field] for field in ("from", "to", "amount")) for hold in holds},
        )

    def run_doctor(self, *words, directory=None):
        done = subprocess.run([self.doctor, *words], cwd=directory, capture_output=True, timeout=WAIT_SECONDS_MAX, check=False)
        assert done.returncode == 0, done
        return done.stdout

    def before_command(self, position, action):
        """In the block, `action` runs before the client's command at this position."""
        execute, positions = self.client.execute_command, itertools.count()

        def interrupted(*words, **options):
            if next(positions) == position:
                action()
            return execute(*words, **options)

        return mock.patch.object(self.client, "execute_command", side_effect=interrupted)


@pytest.fixture
def books(node, doctor):
    with importing_from(packages.install() / "python"), decimal.localcontext():
        yield Books(node, doctor)


@pytest.mark.parametrize("release", MOVED)
def test_balances_holds_and_money_in_transit_move_once(books, release):
    books.load(release)
    before = books.old_keys()
    for _ in range(2):
        assert books.move_over("wallet", DECIMALS).startswith("moved")
        assert books.moved("wallet") == MOVED[release]
    assert books.old_keys() == before


def test_a_move_that_is_interrupted_at_any_command_fails_and_can_be_repeated(books):
    books.load("0.7.0")
    with books.before_command(None, None) as commands:
        books.move_over("wallet", DECIMALS)
    for position in range(commands.call_count):
        books.node.call("LEDGER.DROP", "wallet")
        with books.before_command(position, mock.Mock(side_effect=ConnectionError)), pytest.raises(ConnectionError):
            books.move_over("wallet", DECIMALS)
        books.move_over("wallet", DECIMALS)
        assert books.moved("wallet") == MOVED["0.7.0"]


def test_a_run_after_the_switch_moves_nothing(books):
    books.load("0.7.0")
    books.move_over("wallet", DECIMALS)
    books.node.call("LEDGER.CAPTURE", "wallet", "{east}3", 40)
    before = books.moved("wallet")
    with pytest.raises(ValueError, match="differs"):
        books.move_over("wallet", DECIMALS)
    assert books.moved("wallet") == before


def test_a_payment_during_the_move_is_noticed(books):
    def pay():
        for account, amount in ("{west}bob", -1), ("{west}eve", 1):
            books.node.call("HINCRBYDECIMAL", f"account:{account}", "balance", amount)

    books.load("0.7.0")
    with books.before_command(None, None) as commands:
        books.move_over("whole", DECIMALS)
    first_write = [call.args[0] for call in commands.call_args_list].index("LEDGER.OPEN")
    with books.before_command(first_write + 1, pay), pytest.raises(ValueError, match="differs"):
        books.move_over("wallet", DECIMALS)
    with pytest.raises(Exception, match="CONFLICT"):
        books.move_over("wallet", DECIMALS)


@pytest.mark.parametrize(
    ("damage", "error", "message"),
    [
        ("FLUSHALL", ValueError, "no bank"),
        ("HSET account:{east}ann balance 1", ValueError, "do not add up"),
        ("DEL {east}holds", ValueError, "do not add up"),
        ("DEL {east}outbox", ValueError, "do not add up"),
        ("DEL {west}ids", ValueError, "do not add up"),
        ("DEL {west}accounts", KeyError, "west"),
        ("DEL account:{west}eve", TypeError, "Decimal"),
    ],
)
def test_damaged_books_are_not_moved(books, damage, error, message):
    books.load("0.7.0")
    books.node.call(*damage.split())
    with pytest.raises(error, match=message):
        books.move_over("wallet", DECIMALS)
    assert books.node.call("EXISTS", "wallet") == 0


def test_too_few_decimals_fail_each_time(books):
    books.load("0.7.0")
    for _ in range(2):
        with pytest.raises(Exception, match="REFUSED decimals"):
            books.move_over("wallet", {"EUR": 2, "ETH": 17})


@pytest.mark.parametrize("release", MOVED)
def test_the_history_is_read_from_the_archive(books, files, release):
    added = [words[2:] for words in books.load(release) if words[:2] == ["XADD", "{east}journal"]]
    archive, read = (shlex.split(it) for it in re.findall(r"^holdfast-doctor (journal .*)", PAGE, re.MULTILINE))
    books.run_doctor(*(word.replace("127.0.0.1:6379", books.node.address) for word in archive), directory=files)
    lines = map(json.loads, books.run_doctor(*read, directory=files).splitlines())
    assert [[it["id"], *itertools.chain(*it["fields"].items())] for it in lines] == added != []
