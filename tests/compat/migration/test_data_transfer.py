"""Moves the data of every new command between Holdfast and live Redis 8.8 and Valkey 9.1 servers.

    python3 tests/follow [--server PATH] [--only redis|valkey]

Inward: REPLICAOF, imports of the reference's files, and the doctor on those files. Outward: the
reference as a replica of Holdfast, and an export. `tests/servers/references.py` finds the references.
"""

import argparse
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

import contents
import workloads
from servers import Flavour, Server, doctor_program, flavour_of, target_directory
from servers.polling import TimedOut, wait_for
from servers.references import REDIS_8, VALKEY_9, Reference
from servers.resp3 import Client, ReplyError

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


def save(client: Client) -> None:
    def has_saved() -> bool:
        try:
            return client("SAVE") == "OK"
        except ReplyError as error:
            if "already in progress" not in str(error):
                raise
            return False

    wait_for(has_saved, "a snapshot", tolerated=())


def catch_up(primary: Client, replica: Server) -> None:
    """Waits until the replica has everything that the primary has now."""
    marker = str(primary("INCR", "marker"))
    with Client(replica.port) as client:

        def has_marker() -> bool:
            info = client.info()
            assert "stopped" not in info.get("master_link_error", ""), replica.log_tail()
            return info["loading"] == "0" and info["master_link_status"] == "up" and client("GET", "marker") == marker

        try:
            wait_for(has_marker, "the replica", tolerated=())
        except TimedOut as error:
            error.add_note(replica.log_tail())
            raise


class Run:
    """The checks of one case. They go on after a difference, so that one run shows all of them."""

    def __init__(self, case: Case, holdfast: Flavour, doctor: Path) -> None:
        self.case, self.holdfast, self.doctor = case, holdfast, doctor
        self.reference = flavour_of(case.reference.binary())
        self.failures: list[str] = []

    def report(self, what: str, lines: list[str]) -> None:
        print(f"{'FAILED' if lines else 'ok'}: {self.reference.name}: {what}", *lines[:20], sep="\n    ", flush=True)
        if lines:
            self.failures.append(f"{self.reference.name}: {what}")

    def compare(self, what: str, expected: contents.Contents, server: Server, *replayed: str) -> None:
        with Client(server.port) as client:
            self.report(what, contents.differences(expected, contents.read(client), replayed))

    def run_doctor(self, *arguments: str | Path) -> None:
        done = subprocess.run([self.doctor, *arguments], capture_output=True, text=True, check=False)
        what = " ".join(["doctor", *(Path(argument).name for argument in arguments)])
        self.report(what, [f"status {done.returncode}", done.stdout, done.stderr] if done.returncode else [])

    def importer(self, path: Path) -> Server:
        return Server(self.holdfast, extra=(*MODE_8, "--import", str(path)))

    def loader(self, folder: Path, name: str) -> Server:
        """A reference server that loads an RDB file."""
        return Server(self.reference, "volatile", ("--dbfilename", name), directory=folder)

    def inward(self) -> None:
        with Server(self.reference, extra=REFERENCE_OPTIONS) as source, Client(source.port) as client:
            workloads.run(client, self.case.workload, SAVED)
            rewrite_aof(client)
            self.follow(source, client)
            self.read_files(source, client)

    def follow(self, source: Server, client: Client) -> None:
        with Server(self.holdfast, extra=MODE_8) as replica:
            with Client(replica.port) as link:
                link("REPLICAOF", "127.0.0.1", source.port)
                catch_up(client, replica)
                workloads.run(client, self.case.workload, REPLAYED)
                catch_up(client, replica)
                assert client.info()["sync_full"] == "1", "the second half must arrive as commands"
                expected = contents.read(client)
                self.compare("REPLICAOF", expected, replica, REPLAYED)
                self.run_doctor("diff", f"redis://127.0.0.1:{source.port}", f"redis://127.0.0.1:{replica.port}")
                link("REPLICAOF", "NO", "ONE")
            replica.kill()
            self.compare("the former replica after a crash", expected, replica.start(), REPLAYED)
            with Client(replica.port) as link:
                save(link)
            replica.kill()
            self.compare("the former replica from its snapshot", expected, replica.start(), REPLAYED)
            with Client(replica.port) as link:
                for prefix in (SAVED, REPLAYED) if self.case.probes else ():
                    replies = [workloads.run(one, self.case.probes, prefix) for one in (client, link)]
                    self.report(f"repeated additions to {prefix}*", [] if replies[0] == replies[1] else [str(replies)])

    def read_files(self, source: Server, client: Client) -> None:
        folder = source.directory
        rdb, aof = folder / "dump.rdb", folder / "appendonlydir"
        save(client)
        with self.importer(rdb) as node:
            self.compare("import of the RDB file", contents.read(client), node)
        self.run_doctor("check", rdb)
        self.read_aof("an AOF with an RDB base", client, aof, REPLAYED)
        client("CONFIG", "SET", "aof-use-rdb-preamble", "no")
        rewrite_aof(client)
        self.read_aof("an AOF that was rewritten as commands", client, aof, SAVED, REPLAYED)

    def read_aof(self, what: str, client: Client, aof: Path, *replayed: str) -> None:
        # An AOF lacks some counters, so the reference itself shows what it holds.
        client("DEBUG", "LOADAOF")
        expected = contents.read(client)
        with self.importer(aof) as node:
            self.compare(f"import of {what}", expected, node, *replayed)
        self.run_doctor("check", aof)
        converted = aof.with_name("converted.rdb")
        self.run_doctor("convert", aof, "--to", self.case.rdb_form, "--output", converted)
        with self.loader(aof.parent, converted.name) as loader, Client(loader.port) as link:
            found = contents.read(link)
        # The doctor replays as Redis 7.0 does: without the activity times of consumers, and an XCLAIM that claims
        # nothing creates no consumer.
        contents.drop_absent_idle_consumers(expected, found)
        self.report(f"the doctor's conversion of {what}", contents.differences(expected, found, (SAVED, REPLAYED)))
        converted.unlink(missing_ok=True)

    def outward(self) -> None:
        options = (*MODE_8, "--holdfast-replica-format", self.case.target)
        with Server(self.holdfast, extra=options) as source, Client(source.port) as client:
            workloads.run(client, self.case.workload, SAVED)
            primary = ("--replicaof", "127.0.0.1", str(source.port))
            with Server(self.reference, "volatile", primary) as replica, Client(replica.port) as link:
                catch_up(client, replica)
                workloads.run(client, self.case.workload, REPLAYED)
                catch_up(client, replica)
                # A snapshot in the format of Redis 7.0 has no active times either.
                self.compare("as a replica of Holdfast", contents.read(link), source, SAVED, REPLAYED)
            expected = contents.read(client)
            source.kill()
            export = ("--export", str(source.directory / "export.rdb"), "--target", self.case.target)
            command = self.holdfast.command(source.port, source.directory, extra=export)
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            assert done.returncode == 0, done.stderr
            with self.loader(source.directory, "export.rdb") as loader, Client(loader.port) as link:
                # The export has replayed the end of the log.
                self.report("an export", contents.differences(contents.read(link), expected, (SAVED, REPLAYED)))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    parser.add_argument("--only", choices=CASES)
    arguments = parser.parse_args()
    holdfast, doctor = flavour_of(str(arguments.server.resolve())), doctor_program()
    runs = [Run(case, holdfast, doctor) for name, case in CASES.items() if arguments.only in (None, name)]
    for run in runs:
        run.inward()
        run.outward()
    failures = [failure for run in runs for failure in run.failures]
    print("\n".join(["FAILED:", *failures]) if failures else "passed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
