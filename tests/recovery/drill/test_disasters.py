"""A ledger under load meets a mistake or a loss. After the commands of the manual, each balance is right or named."""

import json

import pytest
from recovery import doctor
from servers.group import STABLE

from .ledger import ACCOUNTS, BANKS, Ledger
from .scene import destroy, end_ms_of, start

pytestmark = pytest.mark.long

WRONG_SCRIPT = "for _, key in ipairs(KEYS) do redis.call('SET', key, 0) end"


@pytest.fixture
def drill(start_drill):
    drill = start_drill(*STABLE)
    drill.pass_time()
    return drill


def restore(drill, *options):
    """Restores from any node of the group, through any node at all. Returns the named keys."""
    source, entry = drill.chance.choice(drill.group.nodes), drill.chance.choice(drill.deployment.nodes)
    file = drill.group.directory / "keys.jsonl"
    file.unlink(missing_ok=True)
    doctor.run("restore", source.directory, "--into", f"redis://{entry.address}", "--keys-file", file, *options, status=(0, 1))
    return {json.loads(line)["key"] for line in file.read_text().splitlines()}


def banks_of(group):
    return [bank for bank in BANKS if group.leader().call("KEYS", f"{bank}journal")]


@pytest.mark.parametrize("command", ["FLUSHDB", "FLUSHALL"])
def test_busy_keys_are_named_after_a_flush_and_right_after_a_second_run(start_drill, command):
    # `--skip-flush` refuses a built-in ledger.
    drill = start_drill(*STABLE, ledger=Ledger)
    drill.pass_time()
    drill.group.leader().call(command)
    drill.pass_time()
    if drill.chance.random() < 0.5:
        assert restore(drill, "--before-flush"), "no key that was written after the flush is named"
    named = restore(drill, "--skip-flush", "--pattern", "*")
    drill.ledger.stop()
    # A balance that lacks its opening amount is far from it.
    for accounts in ACCOUNTS.values():
        for account, balance in zip(accounts, drill.deployment.call_by_key("MGET", *accounts), strict=True):
            assert (int(balance) < 500_000) == (account in named), (account, balance)
    assert restore(drill, "--skip-flush", "--pattern", "*") == set()
    assert drill.ledger.audit() == ([], set())


def test_the_victims_of_a_wrong_script_are_named_and_corrected_from_their_history(drill):
    bank, data = drill.chance.choice(banks_of(drill.group)), drill.group.leader().directory
    victims = drill.chance.sample(ACCOUNTS[bank], 60)
    drill.deployment.call_by_key("EVAL", WRONG_SCRIPT, len(victims), *victims)
    drill.pass_time()
    drill.ledger.stop()
    index = next(change["index"] for change in doctor.history(data, victims[0]) if change["command"][0] == "SET")
    named = restore(drill, "--to-index", index - 1, "--pattern", f"{bank}acct:*", "--replace")
    lost, wrong = drill.ledger.audit()
    assert not lost and wrong <= named
    for change in doctor.history(data, "--pattern", f"{bank}acct:*"):
        if change["index"] >= index and change["keys"][0] in named and change["command"][0] in ("INCRBY", "DECRBY"):
            drill.deployment.call_by_key(*change["command"])
    assert drill.ledger.audit() == ([], set())


def test_a_lost_node_loses_nothing(drill):
    node = drill.chance.choice(drill.group.nodes)
    destroy([node])
    drill.pass_time()
    start(node, "--rejoin")
    drill.group.leader().call("RAFT", "REPLACE", node.id, node.member_address)
    # The quorum now depends on the replacement.
    drill.group.others(node)[0].kill()
    drill.pass_time()
    drill.ledger.stop()
    assert drill.ledger.audit() == ([], set())


def test_a_lost_shard_lacks_only_the_transfers_after_its_backup(start_drill):
    drill = start_drill(*STABLE, shards_count=2)
    drill.pass_time()
    lose_and_import(drill, [drill.group])


def test_a_lost_deployment_lacks_only_the_transfers_after_its_backups(drill):
    lose_and_import(drill, drill.deployment.groups)


def lose_and_import(drill, groups):
    ends_ms = {}
    for group in groups:
        doctor.run("backup", drill.chance.choice(group.nodes).directory, "--to", group.directory / "backup")
        ends_ms |= dict.fromkeys(banks_of(group), end_ms_of(group.directory / "backup"))
    drill.ledger.await_transfers(5)
    destroy([node for group in groups for node in group.nodes])
    as_shard = ["--holdfast-import-as-shard", "yes"] if len(drill.deployment.groups) > 1 else []
    one_by_one = ["--allow-loss"] if len(groups) > 1 else []
    for group in groups:
        start(group.nodes[0], "--import", str(group.directory / "backup"), *as_shard, *one_by_one)
        group.start()
    drill.pass_time()
    drill.ledger.stop()
    lost, wrong = drill.ledger.audit()
    assert not wrong
    assert lost and all(it.acknowledged_ms >= ends_ms[it.bank] for it in lost), (ends_ms, lost)
