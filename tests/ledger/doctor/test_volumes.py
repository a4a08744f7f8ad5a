"""A ledger's volumes go with its keys through restores, repairs and conversions, or the doctor says that they do not."""

import json
import shutil

import pytest
from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

from .test_restore import last_index
from .wallet import volumes_of

LOST = "which are missing or damaged"
UNDELIVERED = "which can only lie beside an RDB file"


def pay(wallet, node, prefix):
    """Adds 200 entries, and some volumes. No further one is closed afterwards."""
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "4kb")
    with Client(node.port) as client:
        for number in range(200):
            client("LEDGER.TRANSFER", wallet.name, f"{prefix}-{number}", "cash", "bob", "1")
    wait_for(lambda: wallet.call("XLEN", wallet.journal) < 100, "volumes")
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "32mb")
    wait_for(lambda: len(volumes_of(node)) >= wallet.call("ZCARD", f"{wallet.prefix}volumes"), "their files")


def said(wallet, *words, **expected):
    return "".join(wallet.run(*words, **expected))


def damage(path):
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


@pytest.fixture
def wallet(node, wallet_at):
    """It has 413 entries. A snapshot names half of its volumes, and the log has the others."""
    wallet = wallet_at(node)
    pay(wallet, node, "saved")
    node.call("SAVE")
    wallet.saved = volumes_of(node)
    pay(wallet, node, "logged")
    return wallet


@pytest.fixture
def audit_import(server, wallet):
    def audit(file):
        with Node(server, 8, ("--import", str(wallet.directory / file))) as copy:
            wait_for(lambda: copy.call("EXISTS", wallet.name), "the import")
            return said(wallet, "ledger", "audit", f"redis://{copy.address}", wallet.name)

    return audit


def test_an_earlier_moment_gets_exactly_its_volumes(node, wallet, audit_import):
    index, count = last_index(wallet, node, wallet.name), wallet.call("ZCARD", f"{wallet.prefix}volumes")
    pay(wallet, node, "later")
    wallet.run("restore", node.directory, "--to-index", index, "--output", "out.rdb", "--dry-run")
    assert not (wallet.directory / "volumes").exists()
    wallet.run("restore", node.directory, "--to-index", index, "--output", "out.rdb")
    assert len(volumes_of(wallet)) == count > len(wallet.saved) > 0
    assert "is intact (entries: 413," in audit_import("out.rdb")


def test_each_rdb_output_has_the_volumes_beside_it(node, wallet, audit_import):
    node.kill()
    steps = [
        ("repair", node.directory, "--output", "repair/out.rdb"),
        ("convert", node.directory, "--to", "rdb14", "--output", "convert/out.rdb"),
        ("repair", "convert/out.rdb", "--output", "copy/out.rdb"),
        ("split", "copy/out.rdb", "--parts", 1, "--to", "rdb14", "--output-prefix", "split/out"),
    ]
    for words in steps:
        folder = (wallet.directory / words[-1]).parent
        folder.mkdir()
        wallet.run(*words)
        assert {it.name for it in folder.glob("volumes/*")} > {it.name for it in wallet.saved}
        wallet.run("check", next(folder.glob("*.rdb")))
    assert "is intact (entries: 413," in audit_import("split/out-0.rdb")


@pytest.mark.parametrize("command", ["restore", "convert"])
def test_other_outputs_say_that_they_lack_the_volumes(node, wallet, command):
    for output in (["out.json"], ["out.aof"], ["out.resp"], ["-", "--to", "json"]):
        assert UNDELIVERED in said(
            wallet, command, node.directory, "--pattern", "*wallet*", "--output", *output, status=1
        )
    assert not (wallet.directory / "volumes").exists()


def test_a_replay_keeps_no_volumes_in_memory_and_makes_them_in_partitions_too(node, wallet, audit_import):
    node.call("CONFIG", "SET", "holdfast-ledger-journal-bytes", "1mb")
    script = "for n = 1, 2000 do redis.call('LEDGER.TRANSFER', KEYS[1], ARGV[1] .. '-' .. n, 'cash', 'bob', 1, 'MEMO', ARGV[2]) end"
    for number in range(8):
        node.call("EVAL", script, 1, wallet.name, number, "m" * 1000)
        wait_for(lambda: wallet.call("XLEN", wallet.journal) < 1100, "volumes")
    assert json.loads(wallet.run("restore", node.directory, "--memory", "16M", "--json")[0])["parts"] == 1

    for number in range(20):
        node.call("SET", f"filler-{number}", "f" * 1_000_000)
    index = last_index(wallet, node, wallet.name)
    wallet("DROP")
    wallet.run("restore", node.directory, "--to-index", index, "--pattern", wallet.name, "--into", wallet.url)
    assert "partitions" in said(wallet, "restore", node.directory, "--memory", "24M", "--output", "out.rdb")
    assert "is intact (entries: 16413," in audit_import("out.rdb")


def test_a_dropped_ledger_comes_back_with_its_history_on_every_node(start_group, wallet_at):
    group = start_group()
    node = group.leader()
    wallet = wallet_at(node)
    pay(wallet, node, "old")
    wallet.run("backup", node.directory, "--to", "backup")
    index, names = last_index(wallet, node, wallet.name), {it.name for it in volumes_of(node)}
    wallet("REVERSE", "refund", "old-0")
    wallet("DROP")
    wallet.run("backup", node.directory, "--to", "backup")
    for member in group.nodes:
        for path in volumes_of(member):
            path.unlink(missing_ok=True)

    report = said(wallet, "restore", "backup", "--to-index", index, "--pattern", wallet.name, "--into", wallet.url)
    assert "later entries LOST: 1; later ids voided: 1" in report
    with pytest.raises(ReplyError, match="REFUSED voided"):
        wallet("REVERSE", "refund", "old-0")
    assert "is intact (entries: 213," in wallet.audit()
    wait_for(lambda: all(names <= {it.name for it in volumes_of(member)} for member in group.nodes), "the files")
    assert "LEDGER.VOLUME wallet (" in wallet.run("history", node.directory, wallet.name)[0].replace('"', "")


def test_recover_writes_the_volumes_of_a_ledger_that_has_moved(start_deployment, wallet_at):
    deployment = start_deployment(2, size=1)
    deployment.join_all()
    wallet = wallet_at(deployment.nodes[0], "{eu}wallet", deployment.call_by_key)
    sources = [group.leader() for group in deployment.groups]
    deployment.move_slot("eu", 1)
    pay(wallet, sources[0], "before")
    deployment.move_slot("eu", 2)
    pay(wallet, sources[1], "after")
    wallet.run("recover", *(it.directory for it in sources), "--shard", 2, "--output", "recovered")
    assert len(list(wallet.directory.glob("recovered/volumes/*"))) == wallet.call("ZCARD", f"{wallet.prefix}volumes")
    wallet.run("check", "recovered/shard-2.rdb")


def test_check_names_each_missing_and_damaged_volume(node, wallet):
    wallet.run("restore", node.directory, "--output", "out.rdb")
    node.kill()
    for source, (missing, damaged, intact) in ((node.directory, wallet.saved[:3]), ("out.rdb", volumes_of(wallet)[:3])):
        wallet.run("check", source)
        missing.unlink()
        damage(damaged)
        report = said(wallet, "check", source, status=1)
        assert (missing.name in report, damaged.name in report, intact.name in report, "repair" in report) == (
            True,
            True,
            False,
            False,
        )
        assert "a volume of a ledger (entries: " in said(wallet, "check", intact)
        wallet.run("check", damaged, status=1)
    shutil.copy(intact, missing)
    assert "it is another volume" in said(wallet, "check", missing, status=1)


def test_a_restore_takes_the_historys_copy_and_then_the_logs(node, wallet):
    name = wallet.saved[0].name
    (of_history,) = wait_for(lambda: list(node.directory.glob(f"history/*/volumes/{name}")), "the history's copy")
    node.kill()
    wallet.saved[0].unlink()
    wallet.run("restore", node.directory)
    damage(of_history)
    report = said(wallet, "convert", node.directory, "--to", "rdb14", "--output", "convert.rdb", status=1)
    assert (name in report, LOST in report) == (True, True)
    for command in ("restore", "repair"):
        assert name not in {it.name for it in volumes_of(wallet)}
        assert "the log has made it again" in said(wallet, command, node.directory, "--output", f"{command}.rdb")
        wallet.run("check", f"{command}.rdb")
        (wallet.directory / "volumes" / name).unlink()
