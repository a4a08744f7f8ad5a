"""The ledgers of a release, with their archives: the doctor audits them, prints the same statements, and imports the archives."""

import json
import subprocess

import pytest
from servers import Server, flavour_of
from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

from .fixtures import json_lines, unpack
from .record.ledgers import DECADES_SECONDS, reply_of
from .reports import as_recorded, check_report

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
    await_conversion(nodes[0], part)
    check_reports(ask_doctor, nodes[0], part)
    check_replies(nodes[0], part, "resends")


def test_an_archive_run_leaves_the_ledgers_alone(server, ask_doctor, files):
    unpack(f"{RELEASE}/single", files)
    with Node(server, options=OPTIONS, directory=files / "node-1") as node:
        wait_for(lambda: node.call("DBSIZE"), "the data")
        archive_all(ask_doctor, node)
        check_reports(ask_doctor, node, "single")


def test_an_imported_archive_is_no_longer_needed(server, ask_doctor, files):
    unpack(f"{RELEASE}/single", files)
    with Node(server, options=OPTIONS, directory=files / "node-1") as node:
        await_conversion(node, "single")
        for name in names_of("single"):
            assert "lacks 0 entries" in ask_doctor("journal", "import", "ledger/archive", name, "--into", f"redis://{node.address}")
        check_replies(node, "single", "resends", is_archived=False)
        check_reports(ask_doctor, node, "single", flags=())


def test_old_and_new_entries_pass_the_audit_together(server, ask_doctor, files):
    unpack(f"{RELEASE}/single", files)
    with Node(server, options=OPTIONS, directory=files / "node-1") as node:
        await_conversion(node, "single")
        check_replies(node, "single", "continuation")

        def reports():
            lines = [["audit", name] for name in names_of("single")] + [["statement", "log_books", "ann", "--json"]]
            url = f"redis://{node.address}"
            return [ask_doctor("ledger", verb, url, *words, "--archive", "ledger/archive") for verb, *words in lines]

        *audits, statement = before = reports()
        assert all("is intact" in it for it in audits)
        assert {"top-up", "new"} <= {json.loads(it)["id"] for it in statement.splitlines()}
        archive_all(ask_doctor, node)
        assert reports() == before


@pytest.mark.parametrize(
    ("source", "form"),
    [
        (["node-1"], "rdb14"),
        (["backup"], "rdb14"),
        (["encrypted", "--key-file", "backup.key"], "rdb14"),
        (["node-1", "--pattern", "*books*"], "aof"),
    ],
    ids=["history", "backup", "encrypted", "append-only"],
)
def test_a_restored_ledger_gives_its_recorded_replies_and_agrees_with_its_archive(server, ask_doctor, files, source, form):
    unpack(f"{RELEASE}/history", files)
    ask_doctor("restore", *source, "--before-flush", "--to", form, "--output", "data")
    options = (*OPTIONS, "--import", str(files / "data"))
    with Node(server, options=options, directory=files / "restored") as node:
        wait_for(lambda: node.call("DBSIZE"), "the import")
        await_conversion(node, "history")
        for name in ("resends", "reads"):
            check_replies(node, "history", name)
        check_reports(ask_doctor, node, "history")


def test_a_copy_converts_a_ledger_only_once_it_is_promoted(server, ask_doctor, files, stack):
    unpack(f"{RELEASE}/history", files)
    (files / "redis").mkdir()
    ask_doctor("restore", "node-1", "--before-flush", "--pattern", "*books*", "--to", "rdb10", "--output", "redis/dump.rdb")
    redis = stack.enter_context(Server(flavour_of("redis-server"), "volatile", directory=files / "redis"))
    with Node(server, options=(*OPTIONS, "--replicaof", f"127.0.0.1 {redis.port}")) as node, Client(redis.port) as primary:
        primary("SET", "later", "write")
        wait_for(lambda: node.call("GET", "later"), "the copy")
        for name in names_of("history"):
            assert node.call("GET", name) == primary("GET", name)
        node.call("REPLICAOF", "NO", "ONE")
        await_conversion(node, "history")
        check_replies(node, "history", "resends")


def names_of(part):
    return sorted({command[1] for command, _ in json_lines(f"{RELEASE}/{part}/ledger/resends.jsonl.zst")})


def are_converted(node, names):
    return all(node.call("GETRANGE", name, 1, 7) == "LEDGER2" for name in names)


def await_conversion(node, part):
    """No command is needed for that, or for the guard."""
    wait_for(lambda: are_converted(node, names_of(part)), "the conversion")
    with pytest.raises(ReplyError, match="would change the ledger"):
        node.call("FLUSHALL")


def archive_all(ask_doctor, node):
    flags = ("--to", "ledger/archive", "--pattern", "hf-ledger:*:journal", "--older-than", "0s")
    journals = [journal for journal, _ in json_lines(f"{RELEASE}/single/ledger/archived.jsonl.zst")]
    lengths = [node.call("XLEN", it) for it in journals]
    ask_doctor("journal", "archive", f"redis://{node.address}", *flags)
    assert [node.call("XLEN", it) for it in journals] == lengths


def check_replies(node, part, name, is_archived=True):
    with Client(node.port) as client:
        for command, recorded in json_lines(f"{RELEASE}/{part}/ledger/{name}.jsonl.zst"):
            reply = as_recorded(command, reply_of(client, command))
            if code_of(recorded) == "TOOOLD":
                # An id with such an amount was refused, and so has no entry.
                assert code_of(reply) == ("ARCHIVED" if is_archived else "TOOOLD" if command[-1] == "99999" else "entry"), command
            elif code_of(recorded) == "ARCHIVED":
                assert code_of(reply) == "ARCHIVED", command
            elif isinstance(recorded, dict):
                assert recorded.items() <= reply.items(), command
            else:
                assert reply == recorded, command


def code_of(reply):
    if isinstance(reply, dict) and "error" in reply:
        return reply["error"].split()[0]
    return "entry" if isinstance(reply, str) else None


def check_reports(ask_doctor, node, part, flags=("--archive", "ledger/archive")):
    for (verb, *words), recorded in json_lines(f"{RELEASE}/{part}/ledger/reports.jsonl.zst"):
        check_report(verb, ask_doctor("ledger", verb, f"redis://{node.address}", *words, *flags), recorded)
