"""Records the fixtures of a release: its stored data with their contents, and its interface.

    python3 tests/release/record --server PATH --doctor PATH --output tests/fixtures/release-VERSION

Run it once for each release, with that release's binaries. Needs the `zstd` program.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

import interface
import workload
from nodes import Nodes, wait_for

# A leader logs the digest of 1,024 hash slots each second in which something was written.
DIGESTS_PER_DATABASE = 16
FILLER_BYTES = 400_000


def record_single(arguments, scratch):
    """One node, killed without a shutdown."""
    directories = [scratch / "node-1"]
    with Nodes(arguments.server, arguments.port, directories) as nodes:
        [client] = nodes.clients()
        write_lines(arguments.output / "commands.txt", interface.commands(client))
        write_lines(arguments.output / "options.txt", interface.options(client, arguments.server))
        write_json(arguments.output / "flags.jsonl", interface.flags(client, arguments.server))
        workload.before_snapshot(client)
        client("SAVE")
        workload.after_snapshot(client)
        reads = workload.reads(client)
        write_lines(arguments.output / "info-single.txt", interface.info_fields(client))
    record_directories(arguments, "single", directories, reads)


def record_cluster(arguments, scratch):
    """Three nodes, with a leadership transfer and the digests of all of database 0 in their logs."""
    directories = [scratch / f"node-{number}" for number in (1, 2, 3)]
    with Nodes(arguments.server, arguments.port, directories) as nodes:
        workload.before_snapshot(nodes.clients()[0])
        for client in nodes.clients():
            client("SAVE")
        leader, follower, _ = nodes.clients()
        workload.after_snapshot(leader)
        leader("RAFT", "TRANSFER", follower.info()["raft_node_id"])
        wait_for("the transfer", lambda: follower.info()["raft_phase"] == "leading")
        for _ in range(2 * DIGESTS_PER_DATABASE):
            follower("INCR", "ticks")
            time.sleep(1)
        leader, follower, _ = nodes.clients()
        reads = workload.reads(leader)
        write_lines(arguments.output / "info-leader.txt", interface.info_fields(leader))
        write_lines(arguments.output / "info-follower.txt", interface.info_fields(follower))
    logged = doctor(arguments, "inspect", directories[0], "--commands")
    assert logged.count("HOLDFAST.DIGEST") > DIGESTS_PER_DATABASE
    record_directories(arguments, "cluster", directories, reads)


def record_directories(arguments, name, directories, reads):
    """Stores the directories, then opens them with the released server to record what it finds."""
    folder = arguments.output / name
    for directory in directories:
        pack(directory, folder / directory.name)
    with Nodes(arguments.server, arguments.port, directories) as nodes:
        leader = nodes.clients()[0]
        for before, after in zip(reads, workload.reads(leader), strict=True):
            assert before == after, f"a restart changed the contents:\n{before}\n{after}"
        if len(directories) == 1:
            record_keys(arguments, leader, directories[0], folder)
        write_json(folder / "reads.jsonl.zst", reads)
        write_json(folder / "continuation.jsonl.zst", workload.continuation(leader))


def record_archive(arguments, scratch):
    """An archive that reaches from the first entry past the workload, and a snapshot from its middle."""
    folder, directory, archive = arguments.output / "archive", scratch / "node-1", scratch / "log"
    with Nodes(arguments.server, arguments.port, [directory], "--log-archive-dir", archive) as nodes:
        [client] = nodes.clients()
        workload.before_snapshot(client)
        client("SAVE")
        [snapshot] = directory.glob("snapshot-*.rdb")
        pack(snapshot, folder / "snapshot.rdb")
        workload.after_snapshot(client)
    # The restart drops what is not logged: when consumers were last seen.
    with Nodes(arguments.server, arguments.port, [directory], "--log-archive-dir", archive) as nodes:
        [client] = nodes.clients()
        record_keys(arguments, client, directory, folder)
        last_index = int(client.info()["log_last_index"])

        def is_archived():
            # Only full segments are archived. The transaction fills them and leaves no key behind.
            for command in (["MULTI"], ["SET", "filler", "x" * FILLER_BYTES], ["DEL", "filler"], ["EXEC"], ["SAVE"]):
                client(*command)
            time.sleep(0.5)
            return int(client.info()["log_archive_last_index"]) >= last_index

        wait_for("the archive", is_archived)
    pack(archive, folder / "log")


def record_keys(arguments, client, directory, folder):
    """What the doctor must find: the server's own snapshot of the final state, and its keys as JSON."""
    client("SAVE")
    pack(directory / "dump.rdb", folder / "expected.rdb")
    # The doctor reports that JSON has no place for users and scripts, so it exits with 1.
    keys = doctor(arguments, "convert", directory / "dump.rdb", "--to", "json", "--output", "-", status=1)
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
    parser.add_argument("--port", type=int, default=21590, help="the first of six free ports")
    arguments = parser.parse_args()
    if arguments.output.exists():
        parser.error(f"{arguments.output} exists; the fixtures of a release never change")
    if not shutil.which("zstd"):
        parser.error("the zstd program is missing")
    write_json(arguments.output / "doctor-flags.jsonl", interface.doctor_flags(arguments.doctor))
    for record in (record_single, record_archive, record_cluster):
        with tempfile.TemporaryDirectory() as scratch:
            record(arguments, Path(scratch))


if __name__ == "__main__":
    main()
