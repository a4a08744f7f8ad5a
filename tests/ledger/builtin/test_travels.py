"""The built-in ledger moves to another shard or server, and goes on there."""

import itertools

import pytest
from recovery import doctor
from recovery.state.scene import Scene, run_job
from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

from .wallet import JOURNAL, OVERDRAW, PAYMENT, open_wallet


@pytest.fixture
def scene(server, files, stack, monkeypatch):
    monkeypatch.setenv("PATH", doctor.search_path())
    return Scene(server, files, stack)


def fill(node):
    """Writes a payment, a refusal and two holds, of which `card` is overdue and unreleased. Returns the entry of the payment."""
    entry = open_wallet(node.call)
    with pytest.raises(ReplyError, match="REFUSED nofunds"):
        node.call(*OVERDRAW)
    node.call("LEDGER.HOLD", "wallet", "hotel", "ann", "bob", "20", "EX", 9000)
    with Client(node.port) as client:
        client("MULTI")
        client("LEDGER.HOLD", "wallet", "card", "ann", "bob", "10", "PX", 1)
        client("CLIENT", "PAUSE", 600_000, "WRITE")
        client("EXEC")
    return entry


def expect_guard(call):
    for command in ("DEL", "wallet"), ("XTRIM", JOURNAL, "MAXLEN", 0):
        with pytest.raises(ReplyError, match="would change the ledger"):
            call(*command)


def expect_working_copy(node, entry):
    wait_for(lambda: node.call("XLEN", JOURNAL) == 7, "the release of the hold")
    assert node.call("LEDGER.GET", "wallet", "card")["state"] == "expired"
    assert node.call(*PAYMENT) == entry
    assert node.call(*PAYMENT[:2], PAYMENT[2].replace("-", ""), *PAYMENT[3:]) == entry
    expect_guard(node.call)
    node.call("LEDGER.TRANSFER", "wallet", "more", "bank", "ann", "500")
    with pytest.raises(ReplyError, match="REFUSED nofunds"):
        node.call(*OVERDRAW)
    node.call("LEDGER.CAPTURE", "wallet", "hotel", "15")
    account = node.call("LEDGER.ACCOUNT", "wallet", "ann")
    assert (account["balance"], account["held"]) == ("585.00", "0.00")
    cursor, lines = node.call("LEDGER.STATEMENT", "wallet", "ann")
    assert (cursor, [line["amount"] for line in lines]) == ("0", ["-15.00", "500.00", "100.00"])
    assert "wallet is intact" in doctor.said("ledger", "audit", f"redis://{node.address}", "wallet")


def test_a_redis_replica_has_a_ledger_that_works_when_it_is_imported(scene, files, stack):
    source = scene.node()
    redis = stack.enter_context(Node("redis-server", next(scene.numbers), mode="volatile", directory=files / "redis"))
    redis.call("REPLICAOF", "127.0.0.1", source.port)
    wait_for(lambda: redis.info()["master_link_status"] == "up", "the full sync")
    entry = fill(source)
    wait_for(lambda: redis.call("XLEN", JOURNAL) == 6, "the stream")
    redis.call("SAVE")
    expect_working_copy(scene.node("--import", redis.directory / "dump.rdb"), entry)

    source.call("CLIENT", "UNPAUSE")
    expect_working_copy(source, entry)
    wait_for(lambda: redis.call("XLEN", JOURNAL) == source.call("XLEN", JOURNAL), "the stream")
    doctor.run("diff", f"redis://{source.address}", f"redis://{redis.address}")
    assert source.log_path.read_text().count("a replica requested a synchronization") == 1


def test_a_redis_replica_follows_without_the_volumes_and_never_takes_over(scene, files, stack):
    source = scene.node("--holdfast-ledger-journal-bytes", "4kb")
    redis = stack.enter_context(Node("redis-server", next(scene.numbers), mode="volatile", directory=files / "redis"))
    redis.call("REPLICAOF", "127.0.0.1", source.port)
    wait_for(lambda: redis.info()["master_link_status"] == "up", "the full sync")
    entry = open_wallet(source.call)
    for number in range(150):
        source.call("LEDGER.TRANSFER", "wallet", number, "bank", "bob", "1")
    volume = wait_for(lambda: next(source.directory.glob("volumes/*.vol"), None), "a volume")
    assert source.call("LEDGER.WRITEOFF", "wallet", volume.stem) == 1
    source.call("SET", "session", "ann")
    wait_for(lambda: redis.call("GET", "session") == "ann", "the stream")
    source.call("CLIENT", "KILL", "TYPE", "replica")
    source.call("DEL", "session")
    wait_for(lambda: not redis.call("EXISTS", "session") and redis.info()["master_link_status"] == "up", "another full sync", tolerated=ReplyError)
    assert f"LEDGER.WRITEOFF wallet {volume.stem}" in doctor.said("history", source.directory, "--audit").replace('"', "")
    with pytest.raises(ReplyError, match="lacks the volumes"):
        source.call("FAILOVER", "TO", "127.0.0.1", redis.port)
    redis.call("SAVE")
    copy = scene.node("--import", redis.directory / "dump.rdb", "--allow-loss")
    assert (copy.call(*PAYMENT), copy.call("LEDGER.BALANCE", "wallet", "bob")) == (entry, "150.00")
    with pytest.raises(ReplyError, match="repeating cannot help"):
        copy.call("LEDGER.STATEMENT", "wallet", "ann")


def test_a_copy_by_replicaof_releases_holds_only_after_its_promotion(scene):
    source, copy = scene.node(), scene.node()
    copy.call("REPLICAOF", "127.0.0.1", source.port)
    wait_for(lambda: copy.info()["master_link_status"] == "up", "the full sync")
    entry = fill(source)
    wait_for(lambda: copy.call("XLEN", JOURNAL) == 6, "the stream")
    overdue_since = copy.call("TIME")
    wait_for(lambda: int(copy.call("TIME")[0]) > int(overdue_since[0]) + 1, "a second of cron ticks")
    assert copy.call("XLEN", JOURNAL) == 6
    copy.call("REPLICAOF", "NO", "ONE")
    expect_working_copy(copy, entry)


def test_a_new_sync_replaces_the_ledger_of_a_copy(scene):
    source, copy = scene.node(), scene.node()
    copy.call("REPLICAOF", "127.0.0.1", source.port)
    open_wallet(source.call)
    wait_for(lambda: copy.call("LEDGER.BALANCE", "wallet", "ann") == "100.00", "the stream")
    source.call("LEDGER.DROP", "wallet")
    wait_for(lambda: copy.call("DBSIZE") == 0, "the drop")
    entry = open_wallet(source.call)
    wait_for(lambda: copy.call("LEDGER.BALANCE", "wallet", "ann") == "100.00", "the stream")
    with Client(source.port) as client:
        client("MULTI")
        client("CLIENT", "KILL", "TYPE", "replica")
        client("LEDGER.TRANSFER", "wallet", "missed", "ann", "bob", "1")
        client("EXEC")
    wait_for(lambda: copy.call("LEDGER.BALANCE", "wallet", "bob") == "1.00", "the new sync")
    assert source.log_path.read_text().count("a replica requested a synchronization") == 2
    wait_for(lambda: copy.info()["master_link_status"] == "up", "the end of the sync")
    copy.call("REPLICAOF", "NO", "ONE")
    assert copy.call(*PAYMENT) == entry


def test_an_export_works_when_it_is_imported_into_a_running_node(scene):
    source, target = scene.node(), scene.node()
    entry = fill(source)
    assert run_job(source, "export", "out.rdb")["export_last_losses_count"] == "0"
    run_job(target, "import", "out.rdb")
    expect_working_copy(target, entry)


def test_a_restored_backup_works(scene, files):
    source, backup = scene.node(), files / "backup"
    entry = fill(source)

    def is_complete():
        doctor.run("backup", source.directory, "--to", backup)
        return "HOLD card" in doctor.said("history", backup)

    wait_for(is_complete, "the backup")
    expect_working_copy(scene.node("--import", backup), entry)


def test_each_hold_expires_once_while_the_slot_moves(start_deployment):
    deployment = start_deployment(2, size=1)
    deployment.set_mode("strict")
    deployment.add(deployment.groups[1:], "NOREBALANCE")
    call, ids = deployment.call_by_key, itertools.count()
    entry = open_wallet(call)

    def hold_until_stable():
        # Their deadlines fall before, into and behind the move.
        for ms in (1, 20, 100, 400):
            call("LEDGER.HOLD", "wallet", next(ids), "bank", "bob", "1", "PX", ms)
        return deployment.shard("STATUS")["state"] == "stable"

    slot = call("CLUSTER", "KEYSLOT", "wallet")
    for shard in (2, 1, 2):
        hold_until_stable()
        deployment.shard("MOVE", slot, slot, shard)
        wait_for(hold_until_stable, "the end of the move")
        deployment.await_plans()
    holds = [str(number) for number in range(next(ids))]
    wait_for(lambda: call("XLEN", JOURNAL) >= 4 + 2 * len(holds), "the release of all holds")
    entries = [dict(zip(fields[::2], fields[1::2], strict=True)) for _, fields in call("XRANGE", JOURNAL, "-", "+")]
    assert sorted(it["id"] for it in entries if it["kind"] == "expire") == sorted(holds)
    assert (call("LEDGER.ACCOUNT", "wallet", "bank")["held"], call(*PAYMENT)) == ("0.00", entry)
    with Client(deployment.nodes[1].port) as client:
        expect_guard(client)
    wait_for(lambda: deployment.nodes[0].call("DBSIZE") == 0, "the removal of the moved keys")
