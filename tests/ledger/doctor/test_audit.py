"""`holdfast-doctor ledger audit` passes right books while they change, and names each kind of damage."""

import contextlib
import itertools
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.polling import wait_for
from servers.resp3 import Client

from .wallet import SMALL_JOURNAL, volumes_of

SUMMARY = "is intact (entries: 13, accounts: 4, open holds: 2, assets: 2)"
# As in docs/doctor.md and docs/journals.md.
READER = "+ledger.entries +ledger.account +ledger.balance +ledger.get +ledger.scan +xrange +xrevrange +xinfo|stream +get"


@contextlib.contextmanager
def repeating(*steps):
    """Calls each step in a thread of its own, again and again."""
    stop = threading.Event()

    def repeat(step):
        step()
        while not stop.is_set():
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stop.set()
    for thread in running:
        thread.result()


def test_an_encrypted_archive_needs_its_key(recorded):
    wallet = recorded("secret")
    assert SUMMARY in wallet.audit("--archive", "encrypted", "--key-file", "key")
    assert "this archive is encrypted" in wallet.audit("--archive", "encrypted", status=4)


def test_right_books_pass_in_memory_and_in_the_archive(recorded):
    wallet = recorded("whole")
    assert SUMMARY in recorded("seen").audit()
    assert SUMMARY in wallet.audit(*wallet.archived)
    assert "have been archived; give their location with --archive" in wallet.audit(status=4)
    wallet("HOLD", "brief", "ann", "bob", "1", "PX", 1)
    wait_for(lambda: wallet("ACCOUNT", "ann")["held"] == "3.00", "the expiry")
    assert "entries: 15, accounts: 4, open holds: 2" in wallet.audit(*wallet.archived)


def audit_under_load(wallet, client, seed, *, step):
    """`step` makes further calls in each round of payments."""
    choice, numbers = random.Random(seed), itertools.count()
    names = [f"account-{number}" for number in range(400)]
    script = "for _, name in ipairs(ARGV) do redis.call('LEDGER.OPEN', KEYS[1], name, 'EUR') end"
    client("EVAL", script, 1, wallet.name, *names)

    def pay():
        number, payee = next(numbers), choice.choice(names)
        client("LEDGER.OPEN", wallet.name, f"new-{number}", "EUR")
        client("LEDGER.TRANSFER", wallet.name, f"pay-{number}", "cash", payee, "2", "AND", payee, "bob", "1")
        client("LEDGER.HOLD", wallet.name, f"brief-{number}", "cash", payee, "1", "PX", choice.randrange(1, 200))
        client("LEDGER.HOLD", wallet.name, f"hold-{number}", "cash", payee, "1")
        step(number)
        if number >= 3:
            client(choice.choice(["LEDGER.CAPTURE", "LEDGER.VOID"]), wallet.name, f"hold-{number - 3}")

    with repeating(pay):
        reports = set()
        wait_for(lambda: reports.add(wallet.audit()) or len(reports) == 3, "three different audits")
    assert all("is intact" in report for report in reports)


def test_a_follower_audits_while_payments_go_on_and_volumes_are_closed(start_group, wallet_at, seed):
    cluster = start_group(*SMALL_JOURNAL)
    wallet = wallet_at(cluster.followers()[0])
    wallet("HOLD", "order", "cash", "bob", "1000000")
    with Client(cluster.leader().port) as client:

        def step(number):
            client("LEDGER.TRANSFER", wallet.name, f"parcel-{number}", "cash", "bob", "1", "AGAINST", "order")
            client("LEDGER.REVERSE", wallet.name, f"refund-{number}", f"pay-{number // 2}", "AMOUNTS", 2, "0.50", "0.25")

        audit_under_load(wallet, client, seed, step=step)
    assert volumes_of(cluster.leader())


def test_a_failover_gives_no_false_verdict(cluster, wallet_at):
    wallet, reports = wallet_at(cluster.followers()[0]), []
    with repeating(lambda: reports.append(wallet.audit(status=(0, 4)))):
        wait_for(lambda: reports, "the first audit")
        cluster.leader().kill()
        count = len(reports)
        wait_for(lambda: any(SUMMARY in report for report in reports[count + 1 :]), "an audit after the failover")
    assert all(SUMMARY in report or "holdfast-doctor:" in report for report in reports)


@pytest.mark.parametrize(
    ("account", "change", "finding"),
    [
        ("bob", "TRANSFER more cash bob 1", "account bob: its balance is 25.25, but the journal gives 26.25"),
        ("bob", "HOLD more bob ann 1", "account bob: its held sum is 0.00, but the journal gives 1.00"),
        ("bob", "SET bob OVERDRAFT UNLIMITED", "account bob: its overdraft is 5.00, but the journal gives unlimited"),
        ("yen", "SET yen FROZEN NO", "account yen: its frozen flag is 1, but the journal gives 0"),
    ],
)
def test_an_edited_account_is_named(editable, account, change, finding):
    earlier = editable.call("HGET", editable.accounts, account)
    editable(*change.split())
    editable.edit("HSET", editable.accounts, account, earlier)
    assert finding in editable.audit(status=1)


def test_an_account_that_only_one_side_has_is_named(editable):
    editable.edit("HSET", editable.accounts, "eve", editable.call("HGET", editable.accounts, "bob"))
    editable.edit("HDEL", editable.accounts, "bob")
    report = editable.audit(status=1)
    assert "account eve: only the server has it" in report
    assert "account bob: only the journal has it" in report


def test_an_edited_hold_is_named(editable):
    other = editable.call("HGET", editable.holds, "open-2")
    editable.edit("HSET", editable.holds, "open-1", other)
    assert "hold open-1: its amount is 2.00, but the journal gives 1.00" in editable.audit(status=1)


def test_a_hold_that_only_one_side_has_is_named(editable):
    record = editable.call("HGET", editable.holds, "open-1")
    editable("VOID", "open-1")
    editable.edit("HDEL", editable.holds, "open-2")
    editable.edit("HSET", editable.holds, "open-1", record)
    report = editable.audit(status=1)
    assert "hold open-1: only the server has it" in report
    assert "hold open-2: only the journal has it" in report


@pytest.mark.parametrize("lost", [0, 6, 12])
def test_a_lost_entry_is_found(editable, lost):
    ids = [entry for entry, _ in editable.entries()]
    editable.edit("XDEL", editable.journal, ids[lost])
    finding = f"entry {ids[lost + 1]}: its checksum" if lost < 12 else f"the last entries, up to {ids[lost]}, are lost"
    assert finding in editable.audit(status=1)


def test_an_entry_that_was_lost_before_the_archive_run_is_found(recorded):
    wallet = recorded("gap")
    report = wallet.audit(*wallet.archived, status=1)
    assert f"entry {wallet.facts['after the gap']}: its checksum" in report
    assert "the balances of EUR add up to 100.00" in report


def test_a_changed_entry_is_found(editable):
    entries = editable.entries()
    changed, words = entries[4]
    words[words.index("memo") + 1] = "other"
    with editable.unguarded():
        editable.rewrite_journal(entries)
    report = editable.audit(status=1)
    assert f"entry {changed}: its checksum" in report
    assert "(findings: 1)" in report


def test_a_doubled_entry_is_found_although_the_ledger_is_broken(editable):
    copy = editable.edit("XADD", editable.journal, "*", *editable.entries()[4][1])
    report = editable.audit(status=1)
    assert "BROKEN" in report
    assert f"entry {copy}: its checksum" in report
    assert f"entry {copy}: the balance of ann is 100.00, but the entries add up to 174.75" in report


def test_a_foreign_entry_is_found(editable):
    foreign = editable.edit("XADD", editable.journal, "*", "amount", "30")
    assert f"entry {foreign}: it is no entry of a ledger" in editable.audit(status=1)


@pytest.mark.parametrize("key", ["journal", "accounts"])
def test_a_deleted_key_is_damage(editable, key):
    editable.edit("DEL", editable.prefix + key)
    assert "BROKEN" in editable.audit(status=1)


def test_a_missing_file_is_damage(recorded):
    wallet = recorded("whole")
    missing = wallet.files()[1]
    missing.unlink()
    assert missing.name in wallet.audit(*wallet.archived, status=1)


def test_what_cannot_be_audited_gets_no_verdict(recorded):
    wallet = recorded("whole")
    assert "there is no journal archive" in wallet.audit("--archive", "node", status=4)
    wallet.call("XGROUP", "DESTROY", wallet.journal, "holdfast-journal")
    assert "has lost its mark" in wallet.audit(*wallet.archived, status=4)
    wallet.name = "unknown"
    assert "NOLEDGER" in wallet.audit(status=4)
    wallet.name = "a{"
    assert "no valid name" in wallet.audit(status=2)


@pytest.mark.parametrize("commands", [READER, READER.removesuffix(" +get"), "+@read"])
def test_a_user_who_may_only_read_gets_the_audit_and_statements(recorded, commands):
    wallet = recorded("whole")
    wallet("TRANSFER", "later", "cash", "bob", "1")
    keys = (f"%R~{wallet.name}", f"%R~{wallet.journal}")
    wallet.call("ACL", "SETUSER", "auditor", "reset", "on", ">secret", *keys, *commands.split())
    wallet.url = wallet.url.replace("//", "//auditor:secret@")
    assert "is intact" in wallet.audit(*wallet.archived)
    after_ms = wallet.facts["kept"].partition("-")[0]
    assert wallet.statement("bob", *wallet.archived, "--after", after_ms)[-1]["balance"] == "26.25"
    wallet.call("ACL", "SETUSER", "auditor", "-ledger.get")
    assert "NOPERM" in wallet.audit(*wallet.archived, status=4)


def test_any_shard_leads_to_the_ledger_also_after_a_move(start_deployment, wallet_at):
    deployment = start_deployment(2, size=1)
    deployment.join_all()
    wallet = wallet_at(deployment.nodes[0], "{eu}wallet", deployment.call_by_key)
    for shard in (1, 2):
        deployment.move_slot("eu", shard)
        wallet("TRANSFER", f"on-{shard}", "cash", "bob", "1")
        for node in deployment.nodes:
            wallet.url = f"redis://{node.address}"
            assert f"is intact (entries: {13 + shard}," in wallet.audit()
            assert wallet.statement("bob")[-1]["id"] == f"on-{shard}"


def test_a_packed_entry_that_was_changed_in_a_file_is_found(wallet, shared_node, start_group, files):
    wallet.run("restore", shared_node.directory, "--pattern", wallet.name, "--to", "json", "--output", "keys.json")
    text = (files / "keys.json").read_text()
    (files / "keys.json").write_text(text.replace('"memo","first"', '"memo","other"'))
    wallet.run("convert", "keys.json", "--to", "rdb14", "--output", "edited.rdb")
    node = start_group("--import", files / "edited.rdb", size=1).leader()
    wait_for(lambda: node.call("DBSIZE"), "the import")
    wallet.url = f"redis://{node.address}"
    report = wallet.audit(status=1)
    assert f"entry {wallet.entries()[4][0]}: its checksum" in report
    assert "(findings: 1)" in report
