"""Records the fixtures of a release: its stored data with their contents, and its interface.

    cd tests && python3 -m release.record --server PATH --doctor PATH --output fixtures/release-VERSION

Run it once for each release, with that release's binaries. Needs `zstd`, `redis-server` and libfaketime.
"""

import argparse
import functools
import json
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from servers.clock import SteppingClock
from servers.polling import wait_for
from servers.resp3 import Client

from ..fixtures import unpack
from . import facts, interface, logins, migration, repairs, workload
from .ledgers import Ledgers
from .nodes import Nodes
from .uploads import Uploads

# A leader logs the digest of the next keys each second in which something was written.
DIGESTS_MIN = 16
FILLER_BYTES = 400_000
# The hash tags of the slots that each shard has in the end.
TAGS_BY_SHARD = {1: ["{stays}", "{returns}"], 2: ["{before}", "{across}", "{after}"]}


def record_single(arguments, scratch):
    """One node, killed without a shutdown."""
    directories = [scratch / "node-1"]
    with Nodes(arguments.server, arguments.port, directories) as nodes:
        [client] = nodes.clients()
        write_lines(arguments.output / "commands.txt", interface.commands(client))
        write_lines(arguments.output / "options.txt", interface.options(client, arguments.server))
        write_json(arguments.output / "flags.jsonl", interface.flags(client, arguments.server))
        uploads, ledgers = Uploads(client), new_ledgers(arguments)
        write_around_snapshot(client, uploads, ledgers)
        reads = workload.reads(client)
        write_lines(arguments.output / "info-single.txt", interface.info_fields(client))
        write_lines(arguments.output / "http-single.txt", interface.http_names(client))
        write_json(arguments.output / "routes.jsonl", interface.routes(client))
    record_directories(arguments, "single", directories, reads, ledgers)


def new_ledgers(arguments):
    return Ledgers(functools.partial(doctor, arguments))


def write_around_snapshot(client, uploads, ledgers):
    workload.before_snapshot(client)
    uploads.before_snapshot()
    ledgers.before_snapshot(client)
    client("SAVE")
    workload.after_snapshot(client)
    uploads.after_snapshot()
    ledgers.after_snapshot(client)


def record_cluster(arguments, scratch):
    """Three nodes. Their logs have receipts, settings, clock records, a leadership transfer and digests of all keys."""
    directories = [scratch / f"node-{number}" for number in (1, 2, 3)]
    clock = SteppingClock(scratch)
    clock.set(-20)
    with Nodes(arguments.server, arguments.port, directories, environment=clock.environment()) as nodes:
        leader = nodes.clients()[0]
        clock.set(-10)
        uploads, ledgers = Uploads(leader), new_ledgers(arguments)
        workload.before_snapshot(leader)
        uploads.before_snapshot()
        ledgers.before_snapshot(leader)
        workload.set_options(leader, workload.SETTINGS_IN_SNAPSHOT)
        for client in nodes.clients():
            client("SAVE")
        leader, follower, _ = nodes.clients()
        clock.set(0)
        workload.after_snapshot(follower)
        uploads.after_snapshot()
        ledgers.after_snapshot(follower)
        workload.set_options(follower, workload.SETTINGS_IN_LOG)
        follower("CONFIG", "UNSET", "maxmemory-samples")
        leader("RAFT", "TRANSFER", follower.info()["raft_node_id"])
        wait_for(lambda: follower.info()["raft_phase"] == "leading", "the transfer")
        for _ in range(2 * DIGESTS_MIN):
            follower("INCR", "ticks")
            time.sleep(1)
        leader, follower, _ = nodes.clients()
        reads = workload.reads(leader)
        write_lines(arguments.output / "info-leader.txt", interface.info_fields(leader))
        write_lines(arguments.output / "info-follower.txt", interface.info_fields(follower))
        write_lines(arguments.output / "http-leader.txt", interface.http_names(leader))
    logged = doctor(arguments, "inspect", directories[0], "--commands")
    assert logged.count("HOLDFAST.DIGEST") > DIGESTS_MIN
    assert any(b"HOLDFAST.CLOCK" in segment.read_bytes() for segment in directories[0].glob("wal/*.seg"))
    assert b"hf-clock" in (directories[0] / "dump.rdb").read_bytes()
    assert all((directories[0] / name).exists() for name in ("clock", "committed-terms"))
    record_directories(arguments, "cluster", directories, reads, ledgers)


def record_directories(arguments, name, directories, reads, ledgers):
    """Stores the directories, then opens them with the released server to record what it finds."""
    folder = arguments.output / name
    for directory in directories:
        snapshot = (directory / "dump.rdb").read_bytes()
        assert all(field in snapshot for field in (b"hf-piece", b"hf-script-flushes", b"hf-volumes"))
        pack(directory, folder / directory.name)
    with Nodes(arguments.server, arguments.port, directories) as nodes:
        leader = nodes.clients()[0]
        for before, after in zip(reads, workload.reads(leader), strict=True):
            assert before == after, f"a restart changed the contents:\n{before}\n{after}"
        if len(directories) == 1:
            record_keys(arguments, leader, directories[0], folder)
        write_json(folder / "reads.jsonl.zst", reads)
        record_ledgers(leader, ledgers, workload.PREFIXES, folder)
        write_json(folder / "continuation.jsonl.zst", workload.continuation(leader))


def record_ledgers(client, ledgers, prefixes, fixture):
    """What the server and the doctor say about some ledgers. It ends with writes to them."""
    folder = fixture / "ledger"
    write_json(folder / "reads.jsonl.zst", ledgers.reads(client, prefixes))
    write_json(folder / "resends.jsonl.zst", ledgers.resends(client, prefixes))
    write_json(folder / "reports.jsonl.zst", ledgers.reports(client, prefixes))
    write_json(folder / "continuation.jsonl.zst", ledgers.continuation(client, prefixes))


def record_facts(arguments, scratch):
    """Every form of a ledger's facts, with the digests that they lead to."""
    unpack(facts.OLD_FIXTURE, scratch)
    clock = SteppingClock(scratch)
    clock.set(0)
    options = ("--holdfast-clock-ahead-max", "0")
    with Nodes(arguments.server, arguments.port, [scratch / "node-1"], environment=clock.environment(), options=options) as nodes:
        lines = facts.Facts(nodes.clients()[0], functools.partial(doctor, arguments), scratch, clock).record()
    write_lines(arguments.output / "facts.txt", lines)


def record_repairs(arguments, scratch):
    """Three nodes with the state that format level 6 added."""
    folder, directories = arguments.output / "repaired", [scratch / f"node-{number}" for number in (1, 2, 3)]
    with Nodes(arguments.server, arguments.port, directories, options=repairs.OPTIONS) as nodes:
        repairs.write(nodes)
        leader = nodes.clients()[0]
        reads, leaders = repairs.reads(leader), scratch / f"node-{leader.info()['raft_node_id']}"
    snapshot, log = (leaders / "dump.rdb").read_bytes(), b"".join(it.read_bytes() for it in leaders.glob("wal/*.seg"))
    assert all(field in snapshot for field in (b"hf-repair", b"hf-index-build", b"hf-acl-seeded"))
    assert all(word in log for word in (b"HOLDFAST.REPAIR", b"PENDING", b"ACCEPTED", b"FAILED", b"REVERTED"))
    assert b"hf-configured" in snapshot
    for directory in directories:
        pack(directory, folder / directory.name)
    write_lines(folder / "node.conf", [repairs.USER_LINE])
    with Nodes(arguments.server, arguments.port, directories, options=repairs.OPTIONS) as nodes:
        leader = nodes.clients()[0]
        assert repairs.reads(leader) == reads, "a restart changed the contents"
        write_json(folder / "reads.jsonl.zst", reads)
        write_json(folder / "continuation.jsonl.zst", repairs.continuation(leader))


def record_migration(arguments, scratch):
    """Three nodes that have taken over from a Redis Cluster, and the audit records of the first."""
    folder, directories = arguments.output / "migrated", [scratch / f"node-{number}" for number in (1, 2, 3)]
    redis = migration.redis_cluster(arguments.port + len(directories), scratch / "redis")
    with redis, Nodes(arguments.server, arguments.port, directories) as nodes:
        migration.copy_and_promote(nodes, redis)
        leader = nodes.clients()[0]
        reads, copy_state = migration.reads(leader), migration.copy_state(leader)
    snapshot = (directories[0] / "dump.rdb").read_bytes()
    assert all(field in snapshot for field in (b"hf-source", b"hf-purge", b"hf-copy", b"\0sealed\0"))
    log = b"".join(segment.read_bytes() for segment in directories[0].glob("wal/*.seg"))
    assert all(word in log for word in (b"HOLDFAST.COPY", b"\0sealed\0"))
    write(folder / "audit.jsonl", doctor(arguments, "history", directories[0], "--audit", "--json", "--raw").encode())
    for directory in directories:
        pack(directory, folder / directory.name)
    with Nodes(arguments.server, arguments.port, directories) as nodes:
        leader = nodes.clients()[0]
        assert migration.reads(leader) == reads, "a restart changed the contents"
        assert all(migration.copy_state(client) == copy_state for client in nodes.clients())
        write_lines(folder / "copy-state.txt", copy_state)
        write_json(folder / "reads.jsonl.zst", reads)
        write_json(folder / "continuation.jsonl.zst", migration.continuation(leader))


def record_interrupted_imports(arguments, scratch):
    """Two single nodes with an unfinished import. One has that in its log, and the other in its snapshot."""
    migration.write_imports(scratch / "files")
    for place, interrupt in (("log", migration.log_failed_import), ("snapshot", migration.save_running_import)):
        with Nodes(arguments.server, arguments.port, [scratch / place], options=migration.IMPORT_OPTIONS) as nodes:
            interrupt(nodes.clients()[0], scratch / place)
        pack(scratch / place, arguments.output / "interrupted-import" / place / "node-1")


def record_logins(arguments, scratch):
    """A configuration file with provisional options, and the file of a borrowed password."""
    folder = arguments.output / "provisional"
    with Nodes(arguments.server, arguments.port, [scratch / f"node-{number}" for number in (1, 2, 3)]) as nodes:
        logins.save_provisional_options(nodes, scratch / "node.conf")
        write_lines(folder / "node.conf", logins.changed_lines(scratch / "node.conf"))
        shutil.copyfile(scratch / "node.conf.provisional", folder / "node.conf.provisional")
        shutil.copyfile(logins.borrow_password(nodes), arguments.output / "lent-password")


def record_shards(arguments, scratch):
    """Two shards of one node, with moves before their snapshots, across that of the target, and after them."""
    ports, directories = [arguments.port, arguments.port + 1], [scratch / name / "node-1" for name in "12"]
    ledgers = new_ledgers(arguments)

    def start(shard):
        return Nodes(arguments.server, ports[shard - 1], [directories[shard - 1]], is_shard=True)

    def move(tag, shard, meanwhile=lambda: None):
        slot = first("CLUSTER", "KEYSLOT", tag)
        first("SHARD", "MOVE", slot, slot, shard)
        meanwhile()
        wait_for(lambda: (first, second)[shard - 1]("EXISTS", f"{tag}int"), "the move")
        wait_for(lambda: first("SHARD", "STATUS")["state"] == "stable", "its plan")

    def save_open_move():
        # The source runs in short steps, until the target has staged some keys. Only its digest shows them.
        process = source.nodes[0].process
        process.send_signal(signal.SIGSTOP)
        while second("DEBUG", "DIGEST") == digest:
            process.send_signal(signal.SIGCONT)
            time.sleep(0.0001)
            process.send_signal(signal.SIGSTOP)
            time.sleep(0.01)
        second("SAVE")
        assert second("DBSIZE") == keys_count, "the move was too fast; record again"
        process.send_signal(signal.SIGCONT)

    with start(1) as source, start(2) as target:
        for port in ports:
            wait_for(lambda port=port: Client(port)("RAFT", "INIT"), "a new cluster")
        [first], [second] = source.clients(), target.clients()
        first("SHARD", "INIT")
        first("SHARD", "MODE", "STRICT")
        first("CHANGES", "CREATE", "changes", "PREFIX", "{stays}:doc", "PREFIX", "{after}:later")
        first("XGROUP", "CREATE", "changes", "mirror", 0)
        for tag in TAGS_BY_SHARD[1] + TAGS_BY_SHARD[2]:
            workload.fill_slot(first, tag)
        ledgers.begin(first, TAGS_BY_SHARD[1] + TAGS_BY_SHARD[2])
        first("SHARD", "ADD", target.nodes[0].member_address, "NOREBALANCE")
        wait_for(lambda: first("SHARD", "STATUS")["state"] == "stable", "the new shard")
        move("{before}", 2)
        move("{returns}", 2)
        first("SAVE")
        digest, keys_count = second("DEBUG", "DIGEST"), second("DBSIZE")
        move("{across}", 2, save_open_move)
        workload.add_large_keys(first, "{after}")
        move("{after}", 2)
        move("{returns}", 1)
        ledgers.go_on(first, ["{returns}"])
        ledgers.go_on(second, ["{before}", "{across}"])
        reads = {1: shard_reads(first), 2: shard_reads(second)}
    log = b"".join(segment.read_bytes() for segment in directories[1].glob("wal/*.seg"))
    assert all(word in log for word in (b"PIECES", b"LEDGER.VOLUME"))
    doctor(arguments, "recover", *directories, "--output", scratch / "files")
    for shard, tags in TAGS_BY_SHARD.items():
        folder = arguments.output / f"shard-{shard}"
        assert "HOLDFAST.MOVE" in doctor(arguments, "inspect", directories[shard - 1], "--commands")
        pack(directories[shard - 1], folder / "node-1")
        # Alone, as in the tests.
        with start(shard) as nodes:
            [client] = nodes.clients()
            assert shard_reads(client) == reads[shard], "a restart changed the contents"
            write_json(folder / "reads.jsonl.zst", reads[shard])
            record_ledgers(client, ledgers, tags, folder)
            write_json(folder / "continuation.jsonl.zst", workload.continuation_of_keys(client, tags))
            if shard == 1:
                client("SAVE")
                time.sleep(3)
                write_lines(arguments.output / "info-shard.txt", interface.info_fields(client))
                write_lines(arguments.output / "http-shard.txt", interface.http_names(client))
    record_recovery(arguments, scratch / "files", scratch / "recovered")


def record_recovery(arguments, files, scratch):
    """The files that `recover` wrote for the two shards, and shard 1 after both have imported theirs."""
    folder = arguments.output / "recovered"

    def start(shard, *options):
        directories = [scratch / str(shard) / "node-1"]
        return Nodes(arguments.server, arguments.port + shard - 1, directories, is_shard=True, options=options)

    with start(1, "--import", files / "shard-1.rdb") as first, start(2, "--import", files / "shard-2.rdb") as second:
        for nodes in (first, second):
            nodes.nodes[0].initialize()
        [client] = first.clients()
        wait_for(lambda: client("EXISTS", "{stays}int") and client("SHARD", "STATUS")["state"] == "stable", "the shards")
        reads = shard_reads(client)
    assert any(b"\nrecovery " in segment.read_bytes() for segment in scratch.glob("1/node-1/wal/*.seg"))
    pack(files, folder)
    pack(scratch / "1" / "node-1", folder / "node-1")
    with start(1) as nodes:
        [client] = nodes.clients()
        assert shard_reads(client) == reads, "a restart changed the contents"
        write_json(folder / "reads.jsonl.zst", reads)
        [rule] = client("CHANGES", "LIST")
        write_json(folder / "continuation.jsonl.zst", workload.first_reads_after_recovery(client, rule["key"], "mirror"))


def shard_reads(client):
    status = client("SHARD", "STATUS")
    stored = {name: status[name] for name in ("deployment", "shard", "mode", "slots")}
    return [[["SHARD", "STATUS"], stored], *workload.reads(client, databases=[0])]


def record_history(arguments, scratch):
    """A node whose history alone holds the workload, before a FLUSHALL; two backups of it, and one that was taken over."""
    folder, directory, backup = arguments.output / "history", scratch / "node-1", scratch / "backup"
    with Nodes(arguments.server, arguments.port, [directory]) as nodes:
        [client] = nodes.clients()
        uploads, ledgers = Uploads(client), new_ledgers(arguments)
        write_around_snapshot(client, uploads, ledgers)
    # The restart drops what is not logged: when consumers were last seen.
    with Nodes(arguments.server, arguments.port, [directory]) as nodes:
        [client] = nodes.clients()
        client("SAVE")
        shutil.copy(directory / "dump.rdb", scratch / "before-flush.rdb")
        shutil.copytree(directory / "volumes", scratch / "volumes")
        write_lines(folder / "ledger" / "index.txt", [client.info()["log_last_index"]])
        ledgers.drop(client, workload.PREFIXES)
        record_keys(arguments, client, directory, folder)
        client("FLUSHALL")
        flush_index = int(client.info()["log_last_index"])

        def is_archived():
            # Only full segments are archived. The transaction fills them and leaves no key behind.
            for command in (["MULTI"], ["SET", "filler", "x" * FILLER_BYTES], ["DEL", "filler"], ["EXEC"], ["SAVE"]):
                client(*command)
            time.sleep(0.5)
            ends = (path.name.split(".")[1].split("-")[1] for path in directory.glob("history/*/*-*.seg.zst"))
            return any(int(end) >= flush_index for end in ends)

        wait_for(is_archived, "the history")
        doctor(arguments, "backup", directory, "--to", backup)
        doctor(arguments, "trial", backup)
        doctor(arguments, "keygen", "--output", scratch / "backup.key")
        doctor(arguments, "backup", directory, "--to", scratch / "encrypted", "--key-file", scratch / "backup.key")
    shutil.copytree(backup, scratch / "taken-over")
    successor = scratch / "successor"
    with Nodes(arguments.server, arguments.port, [successor], options=("--import", scratch / "before-flush.rdb")) as nodes:
        wait_for(lambda: nodes.clients()[0]("SAVE"), "the import")
        doctor(arguments, "backup", successor, "--to", scratch / "taken-over", "--take-over")
    shutil.copytree(successor, scratch / "with-ledgers")
    # A start without `--import` removes the marker that has the file's path.
    with Nodes(arguments.server, arguments.port, [successor]) as nodes:
        [client] = nodes.clients()
        doctor(arguments, "backup", successor, "--to", scratch / "taken-over")
        ledgers.drop(client, workload.PREFIXES)
        client("SAVE")
        doctor(arguments, "backup", successor, "--to", scratch / "taken-over")
    for volumes in ("node-1/history/*/volumes", "backup/volumes", "encrypted/volumes"):
        assert any(scratch.glob(f"{volumes}/*")), volumes
    for name in ("node-1", "backup", "taken-over", "successor", "encrypted", "backup.key"):
        pack(scratch / name, folder / name)
    with Nodes(arguments.server, arguments.port, [scratch / "with-ledgers"]) as nodes:
        record_ledgers(nodes.clients()[0], ledgers, workload.PREFIXES, folder)


def record_journal(arguments, scratch):
    """A plain and an encrypted journal archive of the same entries, each with a lost entry and an accepted gap."""
    doctor(arguments, "keygen", "--output", scratch / "test.key")
    with Nodes(arguments.server, arguments.port, [scratch / "node-1"]) as nodes:
        [client] = nodes.clients()
        url = f"redis://127.0.0.1:{client.info()['tcp_port']}"
        for name, flags in (("plain", []), ("encrypted", ["--key-file", scratch / "test.key"])):
            archive = ["journal", "archive", url, "--to", scratch / name, "--pattern", "journal", *flags]
            entries = (["amount", "30"], ["lost", ""], ["a", "1", "a", "2"], ["text", "\xc3\xab"], ["bytes", "\0\xff"])
            for time_ms, words in enumerate(entries, 1):
                client("XADD", "journal", time_ms, *words)
            client("XDEL", "journal", 2)
            doctor(arguments, *archive, "--file-bytes", "100", status=1)
            client("DEL", "journal")
            client("XADD", "journal", 9, "amount", "12")
            doctor(arguments, *archive, "--accept-gap")
            client("DEL", "journal")
    (scratch / "expected.jsonl").write_bytes(doctor(arguments, "journal", "read", scratch / "plain", "journal", status=1).encode())
    shutil.copytree(scratch, arguments.output / "journal", ignore=shutil.ignore_patterns("node-1*"))


def record_keys(arguments, client, directory, folder):
    """What the doctor must find: the server's own snapshot of the final state, and its keys as JSON."""
    client("SAVE")
    pack(directory / "dump.rdb", folder / "expected.rdb")
    # The doctor reports that JSON has no place for users and scripts, so it exits with 1.
    keys = doctor(arguments, "convert", directory / "dump.rdb", "--to", "json", "--raw", "--output", "-", status=1)
    write_lines(folder / "keys.jsonl.zst", sorted(keys.split("\n")[:-1]))


def doctor(arguments, *words, status=0):
    run = subprocess.run([arguments.doctor, *words], capture_output=True, check=False)
    assert run.returncode == status, run.stderr
    return run.stdout.decode()


def pack(source, target):
    """Copies a file or a directory, compressing each file. Empty files are copied as they are."""
    if source.is_dir():
        for child in source.iterdir():
            pack(child, target / child.name)
    else:
        content = source.read_bytes()
        write(target.with_name(f"{target.name}.zst") if content else target, content)


def write_json(path, items):
    write_lines(path, (json.dumps(item) for item in items))


def write_lines(path, lines):
    write(path, "".join(f"{line}\n" for line in lines).encode())


def write(path, content):
    if path.suffix == ".zst":
        content = subprocess.run(["zstd", "-19"], input=content, capture_output=True, check=True).stdout
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", required=True, help="the released holdfast binary")
    parser.add_argument("--doctor", required=True, help="the released holdfast-doctor binary")
    parser.add_argument("--output", required=True, type=Path, help="the folder to create")
    parser.add_argument("--port", type=int, default=21590, help="the first of 80 free ports")
    arguments = parser.parse_args()
    if arguments.output.exists():
        parser.error(f"{arguments.output} exists; the fixtures of a release never change")
    if not shutil.which("zstd"):
        parser.error("the zstd program is missing")
    write_json(arguments.output / "doctor-flags.jsonl", interface.doctor_flags(arguments.doctor))
    for record in (
        record_facts,
        record_single,
        record_history,
        record_journal,
        record_shards,
        record_cluster,
        record_repairs,
        record_migration,
        record_interrupted_imports,
        record_logins,
    ):
        with tempfile.TemporaryDirectory() as scratch:
            record(arguments, Path(scratch))


if __name__ == "__main__":
    main()
