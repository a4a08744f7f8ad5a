"""Moves the data of every new command between Holdfast and live Redis 8.8 and Valkey 9.1 servers.

Inward: REPLICAOF, imports of the reference's files, and the doctor on those files. Outward: the
reference as a replica of Holdfast, and an export. `tests/servers/references.py` finds the references.
"""

import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
from servers import Server, flavour_of
from servers.polling import wait_for
from servers.references import REDIS_8, VALKEY_9, Reference
from servers.resp3 import Client
from servers.saving import save

from . import contents, workloads
from .contents import assert_same

# Key prefixes: written before a full sync or an AOF rewrite, and after it.
SAVED, REPLAYED = "saved:", "replayed:"
MODE_8 = ("--holdfast-compatibility", "8")
REFERENCE_OPTIONS = ("--appendfsync", "no", "--repl-diskless-sync-delay", "0")


@dataclass(frozen=True)
class Case:
    """A reference server, and the names that Holdfast's tools have for it."""

    reference: Reference
    workload: str
    # Commands that change nothing, and whose replies depend on state that no read shows.
    probes: str
    target: str
    rdb_form: str


CASES = {
    "redis": Case(REDIS_8, workloads.REDIS_8, workloads.REPEATED_ADDITIONS, "8.8", "rdb14"),
    "valkey": Case(VALKEY_9, workloads.VALKEY_9, "", "valkey9", "valkey80"),
}


def rewrite_aof(client: Client) -> None:
    client("BGREWRITEAOF")
    fields = ("aof_rewrite_in_progress", "aof_rewrite_scheduled")
    wait_for(lambda: all(client.info()[field] == "0" for field in fields), "the AOF rewrite", tolerated=())


def catch_up(primary: Client, replica: Server) -> None:
    """Waits until the replica has everything that the primary has now."""
    marker = str(primary("INCR", "marker"))
    with Client(replica.port) as client:

        def has_marker() -> bool:
            info = client.info()
            assert "stopped" not in info.get("master_link_error", "")
            return info["loading"] == "0" and info["master_link_status"] == "up" and client("GET", "marker") == marker

        wait_for(has_marker, "the replica", tolerated=())


def contents_of(server: Server) -> contents.Contents:
    with Client(server.port) as client:
        return contents.read(client)


def imported(binary: str, path: Path) -> contents.Contents:
    """What Holdfast makes of an RDB file or an AOF."""
    with Server(flavour_of(binary), extra=(*MODE_8, "--import", str(path))) as node:
        return contents_of(node)


def loaded(case: Case, rdb: Path) -> contents.Contents:
    """What the reference makes of an RDB file."""
    with Server(flavour_of(case.reference.binary()), "volatile", ("--dbfilename", rdb.name), rdb.parent) as loader:
        return contents_of(loader)


@pytest.fixture(params=CASES)
def case(request):
    return CASES[request.param]


@pytest.fixture
def source(case):
    with Server(flavour_of(case.reference.binary()), extra=REFERENCE_OPTIONS) as source:
        yield source


@pytest.fixture
def client(case, source):
    """A client of the reference, whose AOF base has the first half of the data."""
    with Client(source.port) as client:
        workloads.run(client, case.workload, SAVED)
        rewrite_aof(client)
        yield client


def test_replicaof_and_restarts_keep_the_data(server, doctor, stack, case, source, client):
    """The first restart replays the log, and the second loads a snapshot."""
    replica = stack.enter_context(Server(flavour_of(server), extra=MODE_8))
    with Client(replica.port) as link:
        link("REPLICAOF", "127.0.0.1", source.port)
        catch_up(client, replica)
        workloads.run(client, case.workload, REPLAYED)
        catch_up(client, replica)
        assert client.info()["sync_full"] == "1", "the second half must arrive as commands"
        expected = contents.read(client)
        assert_same(expected, contents.read(link), REPLAYED)
        subprocess.run([doctor, "diff", *(f"redis://127.0.0.1:{it.port}" for it in (source, replica))], check=True)
        link("REPLICAOF", "NO", "ONE")
    replica.kill()
    with Client(replica.start().port) as link:
        assert_same(expected, contents.read(link), REPLAYED)
        save(replica)
    replica.kill()
    with Client(replica.start().port) as link:
        assert_same(expected, contents.read(link), REPLAYED)
        for prefix in (SAVED, REPLAYED):
            assert workloads.run(link, case.probes, prefix) == workloads.run(client, case.probes, prefix)


def test_an_rdb_file_is_imported(server, doctor, case, source, client):
    workloads.run(client, case.workload, REPLAYED)
    save(source)
    rdb = source.directory / "dump.rdb"
    assert_same(contents.read(client), imported(server, rdb))
    subprocess.run([doctor, "check", rdb], check=True)


@pytest.mark.parametrize("base", ["rdb", "commands"])
def test_an_aof_is_imported_and_converted(server, doctor, case, source, client, base):
    workloads.run(client, case.workload, REPLAYED)
    replayed = [REPLAYED]
    if base == "commands":
        client("CONFIG", "SET", "aof-use-rdb-preamble", "no")
        rewrite_aof(client)
        replayed.append(SAVED)
    # An AOF lacks some counters, so the reference itself shows what it holds.
    client("DEBUG", "LOADAOF")
    expected = contents.read(client)
    aof, converted = source.directory / "appendonlydir", source.directory / "converted.rdb"
    assert_same(expected, imported(server, aof), *replayed)
    subprocess.run([doctor, "check", aof], check=True)
    subprocess.run([doctor, "convert", aof, "--to", case.rdb_form, "--output", converted], check=True)
    found = loaded(case, converted)
    # The doctor replays as Redis 7.0 does: without the activity times of consumers, and an XCLAIM that claims
    # nothing creates no consumer.
    contents.drop_absent_idle_consumers(expected, found)
    assert_same(expected, found, SAVED, REPLAYED)


def test_the_reference_follows_holdfast_and_loads_its_export(server, stack, case):
    node = stack.enter_context(Server(flavour_of(server), extra=(*MODE_8, "--holdfast-replica-format", case.target)))
    ours = stack.enter_context(Client(node.port))
    workloads.run(ours, case.workload, SAVED)
    with Server(flavour_of(case.reference.binary()), "volatile", ("--replicaof", "127.0.0.1", str(node.port))) as replica:
        catch_up(ours, replica)
        workloads.run(ours, case.workload, REPLAYED)
        catch_up(ours, replica)
        # A snapshot in the format of Redis 7.0 has no active times either.
        assert_same(contents_of(replica), contents.read(ours), SAVED, REPLAYED)
    expected = contents.read(ours)
    node.kill()
    rdb = node.directory / "export.rdb"
    subprocess.run(node.flavour.command(node.port, node.directory, extra=("--export", rdb, "--target", case.target)), check=True)
    # The export has replayed the end of the log.
    assert_same(loaded(case, rdb), expected, SAVED, REPLAYED)
