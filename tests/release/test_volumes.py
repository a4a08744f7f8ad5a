"""The ledgers of a release that has volumes: the doctor prints the recorded reports, and restores them with their volumes."""

import subprocess

import pytest
from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import Client

from .fixtures import json_lines, unpack
from .record.ledgers import DECADES_SECONDS, reply_of
from .reports import as_recorded, check_report

RELEASES = ["release-0.8.0"]
# The fixtures age. Their keys have TTLs, and their ledgers would forget ids.
OPTIONS = ("--holdfast-clock-ahead-max", "0", "--holdfast-ledger-id-seconds", str(DECADES_SECONDS))

pytestmark = pytest.mark.parametrize("release", RELEASES)


@pytest.fixture
def ask_doctor(doctor, files):
    def ask(*words):
        ran = subprocess.run([doctor, *words], cwd=files, capture_output=True, check=False)
        assert ran.returncode == 0, ran
        return ran.stdout.decode()

    return ask


@pytest.mark.parametrize(("part", "count"), [("single", 1), ("cluster", 3), ("shard-1", 1), ("shard-2", 1)])
def test_a_data_directory_gives_its_recorded_reports(server, ask_doctor, files, stack, release, part, count):
    unpack(f"{release}/{part}", files)
    nodes = [Node(server, number, OPTIONS, directory=files / f"node-{number + 1}") for number in range(count)]
    for node in nodes:
        if part != "single":
            node.join(nodes)
            node.extra += ("--cluster-secret", "fixture")
        stack.callback(node.launch().kill)
    wait_for(lambda: all(node.call("DBSIZE") for node in nodes), "a leader")
    check_reports(ask_doctor, nodes[0], f"{release}/{part}")


@pytest.mark.parametrize(
    "source", [["node-1"], ["backup"], ["encrypted", "--key-file", "backup.key"]], ids=["history", "backup", "encrypted"]
)
def test_a_dropped_ledger_is_restored_with_its_volumes(server, ask_doctor, files, release, source):
    fixture = f"{release}/history"
    unpack(fixture, files)
    index = (files / "ledger" / "index.txt").read_text().strip()
    ask_doctor("restore", *source, "--to-index", index, "--to", "rdb14", "--output", "restored.rdb")
    with Node(server, options=(*OPTIONS, "--import", str(files / "restored.rdb")), directory=files / "restored") as node:
        wait_for(lambda: node.call("DBSIZE"), "the import")
        for name in ("resends", "reads"):
            check_replies(node, fixture, name)
        check_reports(ask_doctor, node, fixture)
        check_replies(node, fixture, "continuation")


def check_replies(node, fixture, name):
    with Client(node.port) as client:
        for command, recorded in json_lines(f"{fixture}/ledger/{name}.jsonl.zst"):
            reply = as_recorded(command, reply_of(client, command))
            if not isinstance(recorded, dict):
                assert reply == recorded, command
            elif recorded.get("error", "").startswith("TOOOLD"):
                assert reply["error"].startswith("TOOOLD"), command
            else:
                # A map may gain fields.
                assert recorded.items() <= reply.items(), command


def check_reports(ask_doctor, node, fixture):
    for (verb, *words), recorded in json_lines(f"{fixture}/ledger/reports.jsonl.zst"):
        check_report(verb, ask_doctor("ledger", verb, f"redis://{node.address}", *words), recorded)
