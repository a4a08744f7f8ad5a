"""Each `ledger` command gives the same result from a server, a data directory and a backup, or fails."""

import re
import time

import pytest
from servers import repository_root
from servers.polling import wait_for
from servers.resp3 import Client

from .wallet import SMALL_JOURNAL, volumes_of

COMMANDS = [("audit",), ("statement", "bob"), ("balances",), ("export",)]
PAYMENTS_COUNT = 300


def pay(wallet, node, prefix="pay"):
    """Fills several volumes."""
    with Client(node.port) as client:
        for number in range(PAYMENTS_COUNT):
            client("LEDGER.TRANSFER", wallet.name, f"{prefix}-{number}", "cash", "bob", "1")
    wait_for(lambda: len(volumes_of(node)) > 2 and wallet.call("XLEN", wallet.journal) < 100, "volumes")


def results(wallet, *flags, **source):
    return [wallet.report(*command, *flags, **source)[0] for command in COMMANDS]


def log_in(wallet, rules):
    wallet.call("ACL", "SETUSER", "reader", "reset", "on", ">secret", *rules.split())
    return wallet.url.replace("//", "//reader:secret@")


@pytest.fixture
def node(start_group):
    return start_group(*SMALL_JOURNAL, size=1).leader()


@pytest.fixture
def aged(node, wallet_at):
    """A ledger with every kind of call, whose first entries are in volumes that a snapshot names."""
    wallet = wallet_at(node)
    wallet("OPEN", "shop", "EUR")
    wallet("HOLD", "order", "ann", "shop", "30", "REF", "17")
    wallet("TRANSFER", "parcel", "ann", "shop", "20", "AND", "shop", "cash", "1", "AGAINST", "order")
    wallet("TRANSFER", "payout", "shop", "cash", "19")
    wallet("CAPTURE", "open-2", "0")
    pay(wallet, node)
    node.call("SAVE")
    wallet("REVERSE", "chargeback", "parcel", "AMOUNTS", 2, "10", "0", "FORCE")
    wallet("TRANSFER", "in-debt", "ann", "shop", "5", "AND", "shop", "cash", "1")
    wallet("REVERSE", "refund", "captured")
    wallet("SET", "yen", "CLOSED", "YES")
    return wallet


def test_all_sources_agree(node, aged):
    wanted = results(aged)
    assert wanted[0] == f"wallet is intact (entries: {22 + PAYMENTS_COUNT}, accounts: 5, open holds: 2, assets: 2)\n"
    assert len(wanted[3].splitlines()) == 1 + 2 * (11 + PAYMENTS_COUNT)
    aged.run("keygen", "--output", "key")
    aged.run("backup", node.directory, "--to", "backup", "--key-file", "key")
    page = (repository_root() / "docs" / "doctor.md").read_text(encoding="utf-8")
    for rules in (re.search("^%R~wallet .*", page, re.MULTILINE)[0], "%R~wallet +@read +ping"):
        assert results(aged, source=log_in(aged, rules)) == wanted
    assert node.call("ACL", "LOG") == []
    assert results(aged, source=node.directory) == wanted
    node.kill()
    assert results(aged, source=node.directory) == wanted
    assert results(aged, "--key-file", "key", source="backup") == wanted


def test_an_open_hold_is_audited_when_its_parcel_is_in_another_volume(node, wallet_at):
    wallet = wallet_at(node)
    wallet("HOLD", "order", "cash", "bob", "30")
    for parcel in ("first", "second"):
        pay(wallet, node, parcel)
        wallet("TRANSFER", parcel, "cash", "bob", "10", "AGAINST", "order")
    pay(wallet, node)
    wallet.run("backup", node.directory, "--to", "backup")
    wanted = results(wallet)
    assert results(wallet, source=node.directory) == results(wallet, source="backup") == wanted


@pytest.mark.parametrize("damage", ["missing", "changed"])
def test_a_bad_volume_fails_every_command(node, aged, damage):
    # The node must not make it again from its log.
    node.call("HOLDFAST", "HISTORY", "PURGE")
    aged.run("backup", node.directory, "--to", "backup")
    name = volumes_of(node)[1].stem
    copies = [path for root in (node.directory, aged.directory) for path in root.rglob(f"{name}*")]
    assert len(copies) > 1
    for path, data in [(path, path.read_bytes()) for path in copies]:
        path.unlink()
        if damage == "changed":
            path.write_bytes(bytes(byte ^ (60 < at < 200) for at, byte in enumerate(data)))
    for source in (aged.url, node.directory, "backup"):
        for command in COMMANDS:
            file = ("--output", "rows.csv") if command == ("export",) else ()
            output, messages = aged.report(*command, *file, source=source, status=1)
            assert name in (output if command == ("audit",) else messages), (source, command)
            assert "(findings: 1)" in output if command == ("audit",) else output == ""
    assert not (aged.directory / "rows.csv").exists()


def test_the_audit_names_each_gap_and_the_trial_balance_needs_none(node, aged):
    """Accounts and holds are opened in each gap, and used or not used after it."""
    pay(aged, node, "between")
    aged("OPEN", "idle", "EUR")
    aged("OPEN", "late", "EUR")
    aged("HOLD", "old", "cash", "late", "9")
    aged("SET", "shop", "FROZEN", "YES")
    hidden = aged("TRANSFER", "hidden", "cash", "idle", "7", "AND", "cash", "late", "2")
    pay(aged, node, "after")
    moment = int(aged("TRANSFER", "mark", "cash", "bob", "1").partition("-")[0]) + 20
    wait_for(lambda: time.time() * 1000 > moment + 20, "that moment")
    aged("TRANSFER", "drawn", "cash", "late", "4", "AGAINST", "old")
    aged("REVERSE", "undone", "hidden", "AMOUNTS", 2, "0", "1")
    aged("OPEN", "new", "EUR")
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "32mb")
    node.call("HOLDFAST", "HISTORY", "PURGE")
    wanted = [aged.rows("balances"), aged.rows("balances", "--at", moment)]

    def holds(path):
        ends = re.search(r"from (\S+) to (\S+)\)", aged.run("check", path)[0]).groups()
        first, last, entry = ([int(part) for part in it.split("-")] for it in (*ends, hidden))
        return first, first <= entry <= last

    ranges = sorted((*holds(path), path.stem) for path in volumes_of(node))
    at = next(number for number, it in enumerate(ranges) if it[1])
    lost = [ranges[number][2] for number in (0, at - 1, at)]
    for name in lost:
        for path in list(node.directory.rglob(f"{name}.vol")):
            path.unlink()
    aged("WRITEOFF", *lost)
    node.call("SAVE")
    aged.run("backup", node.directory, "--to", "backup", status=(0, 1))
    for source in (aged.url, "backup"):
        report, _ = aged.report("audit", source=source, status=1)
        assert "(findings: 3)" in report and all(f"{name} is written off" in report for name in lost), report
        assert [aged.rows("balances", source=source), aged.rows("balances", "--at", moment, source=source)] == wanted
    aged.report("balances", "--at", int(hidden.partition("-")[0]) - 1, source="backup", status=1)
    aged.report("export", source="backup", status=1)
    aged.run("restore", "backup", "--output", "out.rdb")
    aged.run("convert", "out.rdb", "--to", "rdb14", "--output", "copy.rdb")
    aged.run("check", "copy.rdb")


def test_a_copy_answers_only_for_the_time_that_it_covers(node, wallet_at):
    wallet = wallet_at(node)
    moment = int(wallet("TRANSFER", "last", "cash", "bob", "1").partition("-")[0]) + 50
    wallet.run("backup", node.directory, "--to", "backup")
    wanted = wallet.rows("balances", "--at", moment)
    for command in (("balances", "--at"), *((*it, end) for it in (("export",), ("statement", "bob")) for end in ("--after", "--until"))):
        assert "its last write is from" in wallet.report(*command, moment, source="backup", status=4)[1]
    wallet.call("SET", "any", "key")
    wallet.run("backup", node.directory, "--to", "backup")
    assert wallet.rows("balances", "--at", moment, source="backup") == wanted


def test_a_wrong_source_is_named(node, wallet_at):
    wallet = wallet_at(node)
    assert "no such ledger" in wallet.report("audit", "--db", 3, source=node.directory, status=4)[1]
    assert "--archive does not apply" in wallet.report("audit", *wallet.archived, source=node.directory, status=2)[1]
    assert "different databases" in wallet.report("audit", "--db", 1, source=f"{wallet.url}/2", status=2)[1]
    assert "secret" not in wallet.report("audit", source="user:secret@localhost", status=2)[1]


def test_a_user_who_may_not_read_the_entries_gets_no_verdict(aged):
    url = log_in(aged, "~* +@read -ledger.entries")
    for command in COMMANDS:
        assert "NOPERM" in aged.report(*command, source=url, status=4)[1]


def test_an_archive_continues_in_volumes(recorded):
    wallet = recorded("whole")
    node = wallet.node
    first_kept = wallet("TRANSFER", "kept", "cash", "bob", "1")
    wanted = results(wallet, *wallet.archived)
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "4kb")
    pay(wallet, node)
    wallet("REVERSE", "refund", "kept")
    audit, statement, _, export = results(wallet, *wallet.archived)
    assert f"is intact (entries: {15 + PAYMENTS_COUNT}," in audit
    assert statement.startswith(wanted[1])
    assert export.startswith(wanted[3])
    for command in COMMANDS:
        assert "--archive" in wallet.report(*command, status=4)[1]
        assert "only in a journal archive" in wallet.report(*command, source=node.directory, status=4)[1]
    for source in (wallet.url, node.directory):
        assert len(wallet.rows("export", "--after", first_kept, source=source)) == 2 * (1 + PAYMENTS_COUNT)


def test_the_jobs_of_the_last_release_work_on_a_new_ledger(aged):
    aged.archive()
    assert results(aged, *aged.archived) == results(aged)
