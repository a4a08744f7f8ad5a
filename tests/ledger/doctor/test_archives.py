"""The journal archive that release 0.7.0 has left of a ledger: the archiver leaves it alone, and it becomes volumes."""

import json

import pytest
from servers.polling import wait_for
from servers.resp3 import Client

SKIPPED = "skipped, because the ledger keeps its own history"


def pay(wallet, prefix):
    with Client(wallet.node.port) as client:
        return [
            client("LEDGER.TRANSFER", wallet.name, f"{prefix}-{number}", "cash", "bob", "1") for number in range(100)
        ]


def run_import(wallet, **expected):
    return "".join(wallet.run("journal", "import", "archive", wallet.name, "--into", wallet.url, **expected))


def missing_count(wallet):
    return wallet("ENTRIES", "0-0")[0]


@pytest.fixture
def wallet(recorded):
    """All its 313 entries are archived, in three files."""
    wallet = recorded("long")
    wallet.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "4kb")
    return wallet


def test_the_archiver_skips_the_ledger_and_goes_on_with_other_streams(wallet):
    entries = pay(wallet, "new")
    wait_for(lambda: wallet.call("XLEN", wallet.journal) < 60, "volumes")
    wallet.node.call("XADD", "long-journal", "*", "a", "b")
    words = ("journal", "archive", wallet.url, "--to", "archive", "--older-than", "0s", "--pattern")
    output, messages = wallet.run(*words, "*long*journal")
    assert (output, SKIPPED in messages) == (
        "archived 1 entries in 1 files, trimmed 1, finished 2 of 2 streams\n",
        True,
    )

    read = ("journal", "read", "archive", wallet.journal, "--live", wallet.url)
    output, _ = wallet.run(*read, "--after", entries[-3])
    assert [json.loads(line)["id"] for line in output.splitlines()] == entries[-2:]
    assert "`ledger export` prints them" in wallet.run(*read, status=1)[1]

    wallet("DROP")
    assert SKIPPED in wallet.run(*words, wallet.journal)[1]
    wallet.run("check", "archive")


@pytest.mark.parametrize("new_count", [0, 100])
def test_an_archive_becomes_volumes(wallet, new_count):
    if new_count:
        pay(wallet, "new")
    statement = wallet.statement("bob", *wallet.archived)
    assert "imported 313 entries" in run_import(wallet)
    assert "imported 0 entries in 0 volumes; long lacks 0 entries" in run_import(wallet)
    assert wallet.statement("bob") == statement
    assert f"is intact (entries: {313 + new_count}," in wallet.audit()
    assert wallet("GET", "top-up")["memo"] == "first"
    wallet.run("restore", wallet.node.directory, "--pattern", wallet.name, "--output", "out.rdb")
    wallet.run("check", "out.rdb")


def test_a_run_imports_what_follows_a_gap_and_the_next_goes_on_from_there(wallet):
    second = wallet.files()[1]
    content = second.read_bytes()
    second.write_bytes(content[:-1])
    assert "the 214 oldest entries are not imported" in run_import(wallet, status=1)
    assert missing_count(wallet) == 214
    second.write_bytes(content)
    assert "imported 214 entries" in run_import(wallet)
    assert "is intact (entries: 313," in wallet.audit()


@pytest.mark.parametrize("new_count", [0, 100])
def test_an_archive_that_the_ledger_does_not_continue_changes_nothing(wallet, new_count):
    if new_count:
        pay(wallet, "new")
    wallet.files()[-1].unlink()
    run_import(wallet, status=4)
    assert missing_count(wallet) == 313
