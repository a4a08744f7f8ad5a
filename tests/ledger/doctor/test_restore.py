"""A ledger is restored whole, by the steps of docs/undo.md, and never merged."""

import json
import time
import uuid

import pytest
from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

# What happens to the ledgers of these names in `record.py`.
DAMAGES = {
    "headless": "DEL headless",
    "overwritten": "SET overwritten text",
    "idless": "DEL hf-ledger:{idless}:ids",
    "trimmed": "XTRIM hf-ledger:{trimmed}:journal MAXLEN 1",
    "emptied": "DEL hf-ledger:{emptied}:journal",
}


def uuid7(ms):
    return str(uuid.UUID(int=ms << 80 | 0x7 << 76 | 0b10 << 62))


def restore(wallet, node, *flags, **expected):
    return "".join(wallet.run("restore", node.directory, *flags, "--into", wallet.url, **expected))


def last_index(wallet, node, key):
    output, _ = wallet.run("history", node.directory, key, "--json")
    return json.loads(output.split("\n")[-2])["index"]


def keys_of(wallet):
    return sorted(wallet.call("KEYS", f"{wallet.prefix}*"))


def later_file(wallet):
    """The voided ids and the deleted ONCE records that `--keys-file later.jsonl` lists. The file is removed."""
    path = wallet.directory / "later.jsonl"
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    path.unlink()
    ids = {bytes.fromhex(it["detail"]["hex"]).decode("latin-1") for it in lines if it["reason"] == "voided"}
    return ids, {it["key"] for it in lines if it["reason"] == "deleted-once"}


def expect_voided(wallet, *ids):
    for it in ids:
        with pytest.raises(ReplyError, match="REFUSED voided"):
            wallet("TRANSFER", it, "cash", "bob", "1")


def make_later_calls(wallet):
    """Adds 5 entries. Returns the ids that are new, apart from those of the holds that end."""
    timed, binary = uuid7(time.time_ns() // 1_000_000), "\x00\xff\\x41 é\n"
    wallet("TRANSFER", timed, "cash", "ann", "50")
    wallet("TRANSFER", binary, "cash", "ann", "5")
    wallet("HOLD", "new-hold", "ann", "bob", "4")
    wallet("CAPTURE", "open-1")
    wallet("OPEN", "eve", "EUR")
    wallet("VOID", "given-up")
    with pytest.raises(ReplyError, match="REFUSED nofunds"):
        wallet("TRANSFER", "too-much", "eve", "bob", "9")
    return {timed, binary, "new-hold", "given-up", "too-much"}


def test_a_whole_ledger_returns_to_an_earlier_moment(node, wallet_at):
    wallet, neighbour = wallet_at(node), wallet_at(node, "wallet2")
    wallet("HOLD", "brief", "ann", "bob", "4", "EX", 3)
    index = last_index(wallet, node, wallet.name)
    later = uuid7(time.time_ns() // 1_000_000)
    wallet("OPEN", "eve", "EUR")
    wallet("TRANSFER", later, "cash", "eve", "50")
    neighbour("TRANSFER", "later", "cash", "bob", "1")

    restore(wallet, node, "--to-index", index, "--exact", "--pattern", f"{wallet.prefix}*")

    expect_voided(wallet, later)
    wait_for(lambda: wallet("ACCOUNT", "ann")["held"] == "3.00", "the expiry of the restored hold")
    assert "is intact (entries: 15, accounts: 4, open holds: 2" in wallet.audit()
    wallet("OPEN", "eve", "EUR")
    wallet("TRANSFER", "again", "cash", "eve", "50")
    assert "is intact (entries: 17, accounts: 5" in wallet.audit()
    assert neighbour("BALANCE", "bob") == "26.25"
    assert node.call("KEYS", "hf-restore:*") == []


@pytest.mark.parametrize("level", [8, 9])
@pytest.mark.parametrize("is_dropped", [False, True], ids=["present", "dropped"])
def test_the_later_ids_are_voided_and_listed(request, wallet_at, level, is_dropped):
    if level == 8:
        wallet = request.getfixturevalue("recorded")("later")
        node, index, later = wallet.node, wallet.facts["later"], set(wallet.facts["later ids"])
    else:
        node = request.getfixturevalue("node")
        wallet = wallet_at(node)
        index, later = last_index(wallet, node, wallet.name), make_later_calls(wallet)
    flags = ("--to-index", index, "--pattern", wallet.name, "--keys-file", "later.jsonl")
    if is_dropped:
        assert wallet("DROP") == 1
    else:
        assert "1 of them DIFFER" in restore(wallet, node, *flags, status=(0, 1))
        assert later_file(wallet) == (set(), set())
        flags += ("--replace",)
    before = node.call("DUMP", wallet.name)
    assert "would be restored whole; later entries LOST: 5; later ids voided: 6" in restore(
        wallet, node, *flags, "--dry-run"
    )
    assert later_file(wallet) == (later | {"open-1"}, set())
    assert node.call("DUMP", wallet.name) == before

    assert "is restored whole; later entries LOST: 5; later ids voided: 6" in restore(wallet, node, *flags)
    assert later_file(wallet) == (later | {"open-1"}, set())
    expect_voided(wallet, *later)
    with pytest.raises(ReplyError, match="REFUSED voided"):
        wallet("CAPTURE", "open-1")
    assert (wallet("BALANCE", "bob"), wallet("GET", "open-2")["state"]) == ("25.25", "held")
    assert "is intact (entries: 14, accounts: 4, open holds: 1" in wallet.audit()
    assert node.call("KEYS", "hf-restore:*") == []


def test_the_server_voids_the_ids_that_a_backup_lacks_and_without_it_the_report_warns(node, wallet_at):
    wallet = wallet_at(node)
    wallet.run("backup", node.directory, "--to", "backup")
    wallet("TRANSFER", "tail", "cash", "ann", "5")
    report = "".join(wallet.run("restore", "backup", "--replace", "--into", wallet.url))
    assert "later entries LOST: 1; later ids voided: 1" in report
    assert "PAYS AGAIN" not in report
    expect_voided(wallet, "tail")
    wallet("DROP")
    assert "PAYS AGAIN" in "".join(wallet.run("restore", "backup", "--into", wallet.url))


def test_a_drop_and_a_restore_are_audit_records(node, wallet_at):
    wallet = wallet_at(node)
    index = last_index(wallet, node, wallet.name)
    wallet("DROP")
    restore(wallet, node, "--to-index", index, "--pattern", wallet.name)
    output, _ = wallet.run("history", node.directory, "--audit", "--json")
    records = [(it["user"], it["status"], *it["command"][:2]) for it in map(json.loads, output.splitlines())]
    assert records[-2:] == [("default", "ok", command, wallet.name) for command in ("LEDGER.DROP", "LEDGER.RESTORE")]


def test_a_restore_voids_a_hash_and_a_ulid_in_all_spellings(node, wallet_at):
    wallet, hashed = wallet_at(node), uuid7(1 << 47)
    ulid, same = "1Z5E61X7AA9SXT3HJV1NZ9YAHM", "3f2b8c1e-9d4a-4e7b-a1c6-5b0d7e9f2a34"
    wallet("HOLD", ulid, "cash", "bob", "1")
    index = last_index(wallet, node, wallet.name)
    wallet("TRANSFER", hashed, "cash", "bob", "1", "AGAINST", same)
    assert "is intact" in wallet.run("ledger", "audit", wallet.url, wallet.name)[0]
    restore(wallet, node, "--to-index", index, "--pattern", wallet.name, "--replace")
    expect_voided(wallet, hashed, hashed.replace("-", ""))
    with pytest.raises(ReplyError, match="REFUSED voided"):
        wallet("CAPTURE", same)
    assert "is intact" in wallet.run("ledger", "audit", wallet.url, wallet.name)[0]


@pytest.mark.parametrize("flags", [("--pattern", "wallet"), ("--pattern", "wallet", "--replace"), ("--replace",), ("--exact", "--pattern", "[ow][na]*")])
def test_the_once_records_of_undone_payments_are_deleted(node, wallet_at, flags):
    wallet = wallet_at(node)

    def pay(payment, ledger="wallet"):
        with Client(node.port) as client:
            client("MULTI")
            client("ONCE", f"once:{payment}", 3_600_000)
            client("LEDGER.TRANSFER", ledger, payment, "cash", "bob", "1")
            return client("EXEC")

    pay("kept")
    index = last_index(wallet, node, wallet.name)
    pay("undone")
    pay("reused")
    node.call("SET", "once:reused", "another value")
    wallet_at(node, "other")
    pay("elsewhere", "other")
    wallet("DROP")
    assert "1 ONCE records of undone payments would be deleted" in restore(wallet, node, "--to-index", index, *flags, "--dry-run")
    assert node.call("EXISTS", "once:undone") == 1
    restore(wallet, node, "--to-index", index, *flags, "--keys-file", "later.jsonl")
    assert later_file(wallet) == ({"undone", "reused"}, {"once:undone"})
    assert node.call("EXISTS", "once:kept", "once:reused", "once:elsewhere") == (1 if "--exact" in flags else 3)
    with pytest.raises(ReplyError, match="REFUSED voided"):
        pay("undone")


@pytest.mark.parametrize("name", DAMAGES)
def test_a_ledger_that_release_0_7_0_has_damaged_is_restored(recorded, name):
    wallet = recorded(name)
    wallet.audit(status=1)
    report = restore(wallet, wallet.node, "--to-index", wallet.facts[name], "--pattern", name, "--replace")
    assert "later entries LOST: 1; later ids voided: 1" in report
    expect_voided(wallet, "later")
    assert "is intact (entries: 13," in wallet.audit()


def test_a_moment_after_the_damage_changes_nothing(recorded):
    wallet = recorded("idless")
    wallet("DROP")
    flags = ("--to-index", wallet.facts["rewound"], "--pattern", wallet.name)
    assert "BROKEN at that moment too" in restore(wallet, wallet.node, *flags, status=1)
    assert wallet.call("KEYS", "*idless*") == []


def test_exact_keeps_a_ledger_that_was_created_since(node, wallet_at):
    node.call("SET", "wallet-count", 1)
    wallet = wallet_at(node)
    index = last_index(wallet, node, "wallet-count")
    assert "only LEDGER.DROP deletes it" in restore(wallet, node, "--to-index", index, "--exact", "--pattern", "*wallet*", status=1)
    assert "is intact" in wallet.audit()


def test_a_refused_step_changes_nothing_and_the_next_run_removes_what_is_left(node, wallet_at):
    wallet = wallet_at(node)
    flags = ("--to-index", last_index(wallet, node, wallet.name), "--pattern", wallet.name, "--replace")
    wallet("TRANSFER", "later", "cash", "bob", "1")
    url, wallet.url = wallet.url, wallet.url.replace("//", "//operator:secret@")
    for denied in (["-ledger.restore"], ["-hset"], ["-hset", "-unlink"]):
        node.call("ACL", "SETUSER", "operator", "reset", "on", ">secret", "~*", "+@all", *denied)
        assert "NOPERM" in restore(wallet, node, *flags, status=1)
        assert wallet("BALANCE", "bob") == "26.25"
        assert bool(node.call("KEYS", "hf-restore:*")) == ("-unlink" in denied)
    wallet.url = url
    restore(wallet, node, *flags)
    assert (wallet("BALANCE", "bob"), node.call("KEYS", "hf-restore:*")) == ("25.25", [])


def test_a_large_ledger_goes_in_pieces_from_a_state_in_partitions(node, wallet_at):
    wallet = wallet_at(node)
    script = "for n = ARGV[1], ARGV[2] do redis.call('LEDGER.TRANSFER', KEYS[1], 'id-' .. n, 'cash', 'bob', 1, 'MEMO', ARGV[3]) end"
    node.call("EVAL", script, 1, wallet.name, 1, 3000, "m" * 1000)
    for number in range(60):
        node.call("SET", f"filler-{number}", "f" * 1_000_000)
    wallet("TRANSFER", "last", "cash", "bob", "1")
    index = last_index(wallet, node, wallet.name)
    node.call("SET", "later", 1)
    assert "DIFFER" not in restore(wallet, node, "--to-index", index, "--pattern", wallet.name)
    node.call("EVAL", script, 1, wallet.name, 3001, 5500, "")
    wallet("DROP")
    report = restore(wallet, node, "--to-index", index, "--memory", "64mb", "--keys-file", "later.jsonl")
    assert "partitions" in report
    assert later_file(wallet)[0] == {f"id-{number}" for number in range(3001, 5501)}
    assert "is intact (entries: 3014," in wallet.audit()


def test_a_whole_database_with_ledgers_is_restored_into_shards(start_deployment, wallet_at):
    deployment = start_deployment(2, size=1)
    deployment.join_all()
    entry = deployment.nodes[0]
    wallets = [wallet_at(entry, f"{{{tag}}}wallet", deployment.call_by_key) for tag in ("eu", "us")]
    for tag, shard in (("eu", 1), ("us", 2)):
        deployment.move_slot(tag, shard)
    sources = [group.leader() for group in deployment.groups]
    # A sole voter replies once it has synced a write, which may be before Raft counts it as applied.
    indexes = [source.info()["raft_last_log_index"] for source in sources]
    for wallet in wallets:
        wallet("TRANSFER", "later", "cash", "bob", "1")
    wallets[1]("DROP")
    for wallet, source, index in zip(wallets, sources, indexes, strict=True):
        assert "later ids voided: 1" in restore(wallet, source, "--to-index", index, "--exact")
        assert wallet("GET", "later")["state"] == "voided"
        assert "is intact (entries: 13," in wallet.audit()


@pytest.mark.parametrize("selection", ["--pattern wallet", "--pattern *:accounts", "--type zset"])
def test_any_key_extracts_the_whole_ledger_from_a_snapshot_and_the_log(node, wallet_at, selection):
    wallet = wallet_at(node)
    node.call("SET", "unrelated", 1)
    wait_for(lambda: node.call("SAVE"), "a snapshot")
    wallet("TRANSFER", "logged", "cash", "bob", "1")
    output, _ = wallet.run("restore", node.directory, *selection.split(), "--to", "json", "--output", "-")
    keys = {it["key"]: it for it in map(json.loads, output.split("\n")[:-1])}
    assert sorted(keys) == [*keys_of(wallet), wallet.name]
    assert keys[wallet.journal]["value"] == wallet.entries()


def test_conversions_keep_a_ledger_and_show_its_entries_as_text(node, wallet_at):
    wallet = wallet_at(node)
    for form, name in (("json", "keys.json"), ("aof", "keys.aof"), ("rdb14", "keys.rdb")):
        wallet.run("convert", node.directory, "--pattern", "*wallet*", "--to", form, "--output", name)
    for name in ("keys.json", "keys.aof"):
        wallet.run("diff", name, "keys.rdb")
    assert b"LEDGER.BOOK" not in (wallet.directory / "keys.aof").read_bytes()
    output, _ = wallet.run("convert", "keys.rdb", "--pattern", wallet.journal, "--to", "csv", "--output", "-", status=1)
    assert f"{wallet.entries()[4][0]} memo,first\n" in output
    assert "memo: first" in wallet.run("inspect", "keys.rdb", "--key", wallet.journal)[0]
    wallet.run("check", node.directory)


def test_the_history_of_any_key_shows_the_calls_in_words(node, wallet_at):
    wallet = wallet_at(node)
    wallet_at(node, "other")
    for words in (
        ["history", wallet.name],
        ["history", wallet.accounts],
        ["inspect", "--commands", "--pattern", wallet.journal],
    ):
        output, _ = wallet.run(words[0], node.directory, *words[1:])
        calls = [line.partition("LEDGER.BOOK ")[2] for line in output.splitlines() if "LEDGER.BOOK" in line]
        assert len(calls) == 13
        assert calls[5:9] == [
            "wallet TRANSFER split ann bob 10.5 AND bob ann 0.25 USER default",
            "wallet SET yen OVERDRAFT-UNITS 7 FROZEN YES USER default",
            "wallet HOLD captured ann bob 20 MEMO hotel USER default",
            "wallet CAPTURE captured 15 USER default",
        ]


def test_a_restored_ledger_that_lacks_archived_entries_is_not_intact(recorded):
    wallet = recorded("rewound")
    restore(wallet, wallet.node, "--to-index", wallet.facts["rewound"], "--replace", "--pattern", wallet.name)
    for payment in ("first", "second"):
        assert "(findings: 1)" in wallet.audit(*wallet.archived, status=1)
        assert "lacks archived entries" in wallet.refused_statement("ann", *wallet.archived, status=1)
        assert wallet.statement("ann", *wallet.archived, "--until", wallet.facts["kept"])[-1]["id"] == "kept"
        wallet("TRANSFER", payment, "cash", "ann", "2")


def test_a_drop_is_noticed_before_the_archive_has_a_file(recorded):
    wallet = recorded("seen")
    assert wallet.files() == []
    assert "is intact" in wallet.audit(*wallet.archived)
    wallet("DROP")
    wallet("OPEN", "ann", "EUR")
    assert "restore its whole ledger" in wallet.audit(*wallet.archived, status=4)


def test_a_ledger_that_was_opened_again_does_not_pass_for_the_archived_one(recorded):
    wallet = recorded("whole")
    wallet("DROP")
    wallet("OPEN", "ann", "EUR")
    assert "opened again" in wallet.audit(*wallet.archived, status=4)
    for period in ([], ["--after", wallet.call("XRANGE", wallet.journal, "-", "+")[0][0]]):
        assert "opened again" in wallet.refused_statement("ann", *wallet.archived, *period, status=4)


def test_skip_flush_refuses_each_key_of_a_ledger(recorded):
    wallet = recorded("wallet")
    node = wallet.node
    for pattern in ("*", wallet.name, wallet.accounts, wallet.journal):
        assert "restore the whole ledger" in restore(wallet, node, "--skip-flush", "--pattern", pattern, status=4)
        assert (node.call("KEYS", "*wallet*"), node.call("EXISTS", "counter")) == ([], 0)
    restore(wallet, node, "--skip-flush", "--pattern", "counter")
    assert (node.call("KEYS", "*wallet*"), node.call("GET", "counter")) == ([], "1")
    restore(wallet, node, "--before-flush", "--pattern", wallet.name)
    assert "is intact (entries: 13," in wallet.audit()


def test_skip_flush_refuses_a_ledger_that_a_later_flush_removed(recorded):
    wallet = recorded("wallet")
    flags = ("--skip-flush", "--to-index", wallet.facts["between flushes"], "--pattern", "wallet*")
    assert "restore the whole ledger" in restore(wallet, wallet.node, *flags, status=4)
    assert wallet.call("KEYS", "*wallet*") == []


def test_skip_flush_refuses_a_deleted_journal(recorded):
    wallet = recorded("emptied")
    assert "restore the whole ledger" in restore(wallet, wallet.node, "--skip-flush", "--pattern", wallet.journal, status=4)
    assert wallet.call("EXISTS", wallet.journal) == 0


def test_a_trial_restores_a_backup_with_a_ledger(node, wallet_at):
    wallet = wallet_at(node)
    wait_for(lambda: node.call("SAVE"), "a snapshot")
    wallet.run("backup", node.directory, "--to", "backup")
    wallet("TRANSFER", "logged", "cash", "bob", "1")
    wallet.run("backup", node.directory, "--to", "backup")
    assert "7 keys" in "".join(wallet.run("trial", "backup"))
