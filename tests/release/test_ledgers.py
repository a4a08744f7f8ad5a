"""The ledgers of a release, with their archives: the doctor audits them, prints the same statements, and goes on archiving."""

import subprocess

import pytest
from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import Client

from .fixtures import json_lines, unpack
from .record.ledgers import DECADES_SECONDS, reply_of

RELEASE = "release-0.7.0"
# The fixtures age. Their keys have TTLs, and their ledgers would forget ids.
OPTIONS = ("--holdfast-clock-ahead-max", "0", "--holdfast-ledger-id-seconds", str(DECADES_SECONDS))


@pytest.fixture
def ask_doctor(doctor, files):
    def ask(*words):
        ran = subprocess.run([doctor, *words], cwd=files, capture_output=True, check=False)
        assert ran.returncode == 0, ran
        return ran.stdout.decode()

    return ask


@pytest.mark.parametrize(("part", "count"), [("single", 1), ("cluster", 3), ("shard-1", 1), ("shard-2", 1)])
def test_a_data_directory_agrees_with_its_archive(server, ask_doctor, files, stack, part, count):
    unpack(f"{RELEASE}/{part}", files)
    nodes = [Node(server, number, OPTIONS, directory=files / f"node-{number + 1}") for number in range(count)]
    for node in nodes:
        if part != "single":
            node.join(nodes)
            node.extra += ("--cluster-secret", "fixture")
        stack.callback(node.launch().kill)
    wait_for(lambda: all(node.call("DBSIZE") for node in nodes), "a leader")
    check_reports(ask_doctor, nodes[0], part)


def test_the_archive_goes_on(server, ask_doctor, files):
    unpack(f"{RELEASE}/single", files)
    with Node(server, options=OPTIONS, directory=files / "node-1") as node:
        wait_for(lambda: node.call("DBSIZE"), "the data")
        flags = ("--to", "ledger/archive", "--pattern", "hf-ledger:*:journal", "--older-than", "0s")
        ask_doctor("journal", "archive", f"redis://{node.address}", *flags)
        for journal, _ in json_lines(f"{RELEASE}/single/ledger/archived.jsonl.zst"):
            assert node.call("XLEN", journal) == 0
        check_reports(ask_doctor, node, "single")


@pytest.mark.parametrize(
    "source", [["node-1"], ["backup"], ["encrypted", "--key-file", "backup.key"]], ids=["history", "backup", "encrypted"]
)
def test_a_restored_ledger_gives_its_recorded_replies_and_agrees_with_its_archive(server, ask_doctor, files, source):
    unpack(f"{RELEASE}/history", files)
    ask_doctor("restore", *source, "--before-flush", "--to", "rdb14", "--output", "restored.rdb")
    options = (*OPTIONS, "--import", str(files / "restored.rdb"))
    with Node(server, options=options, directory=files / "restored") as node:
        wait_for(lambda: node.call("DBSIZE"), "the import")
        with Client(node.port) as client:
            for name in ("resends", "reads"):
                for command, recorded in json_lines(f"{RELEASE}/history/ledger/{name}.jsonl.zst"):
                    assert reply_of(client, command) == recorded, command
        check_reports(ask_doctor, node, "history")


def check_reports(ask_doctor, node, part):
    for (verb, *words), recorded in json_lines(f"{RELEASE}/{part}/ledger/reports.jsonl.zst"):
        assert ask_doctor("ledger", verb, f"redis://{node.address}", *words, "--archive", "ledger/archive") == recorded
