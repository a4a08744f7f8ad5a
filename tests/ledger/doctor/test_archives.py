"""The journal archive of a ledger of release 0.7.0: the archiver leaves it alone after the upgrade, and it becomes volumes."""

import json
import shutil

import pytest
from servers.polling import wait_for
from servers.resp3 import Client

SKIPPED = "skipped, because the ledger keeps its own history"


def pay(wallet, node, prefix):
    with Client(node.port) as client:
        return [
            client("LEDGER.TRANSFER", wallet.name, f"{prefix}-{number}", "cash", "bob", "1") for number in range(100)
        ]


def upgrade(node):
    wait_for(lambda: node.call("RAFT", "UPGRADE"), "RAFT UPGRADE")
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "4kb")


def run_import(wallet, archive="archive", **expected):
    return "".join(wallet.run("journal", "import", archive, wallet.name, "--into", wallet.url, **expected))


def missing_count(wallet):
    return wallet("ENTRIES", "0-0")[0]


@pytest.fixture
def wallet(old_node, wallet_at):
    """All its 313 entries are archived, in three files."""
    wallet = wallet_at(old_node)
    for prefix in "abc":
        pay(wallet, old_node, prefix)
        wallet.archive()
    upgrade(old_node)
    return wallet


def test_the_archiver_skips_the_ledger_and_goes_on_with_other_streams(old_node, wallet):
    entries = pay(wallet, old_node, "new")
    wait_for(lambda: wallet.call("XLEN", wallet.journal) < 60, "volumes")
    old_node.call("XADD", "other-journal", "*", "a", "b")
    words = ("journal", "archive", wallet.url, "--to", "archive", "--older-than", "0s", "--pattern")
    output, messages = wallet.run(*words, "*journal")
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
def test_an_archive_becomes_volumes(old_node, wallet, new_count):
    if new_count:
        pay(wallet, old_node, "new")
    statement = wallet.statement("bob", *wallet.archived)
    assert "imported 313 entries" in run_import(wallet)
    assert "imported 0 entries in 0 volumes; wallet lacks 0 entries" in run_import(wallet)
    assert wallet.statement("bob") == statement
    assert f"is intact (entries: {313 + new_count}," in wallet.audit()
    assert wallet("GET", "top-up")["memo"] == "first"
    wallet.run("restore", old_node.directory, "--output", "out.rdb")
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
def test_an_archive_that_the_ledger_does_not_continue_changes_nothing(old_node, wallet, new_count):
    if new_count:
        pay(wallet, old_node, "new")
    shutil.copytree(wallet.directory / "archive", wallet.directory / "short")
    max(wallet.directory.glob("short/streams/*/*")).unlink()
    run_import(wallet, "short", status=4)
    assert missing_count(wallet) == 313
