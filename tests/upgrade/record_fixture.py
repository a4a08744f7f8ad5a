"""Records the data directories of a new three-node cluster, as the fixture of a format level.

    PYTHONPATH=tests python3 tests/upgrade/record_fixture.py SERVER tests/fixtures/level-N

Run it once for each level. Needs the `zstd` program. `tests/release/stored_data.rs` opens the result.
"""

import json
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from members import IDS, Cluster

# Commands with the replies that every node must give. A map may have more fields than these.
READS = [
    (["RAFT", "STATUS"], {"level": 2}),
    (["SHARD", "STATUS"], {"shard": 1, "mode": "open"}),
    (["CONFIG", "GET", "maxmemory-policy"], {"maxmemory-policy": "volatile-ttl"}),
    (["CONFIG", "GET", "set-max-intset-entries"], {"set-max-intset-entries": "7"}),
    (["DBSIZE"], 3),
    (["MGET", "in-snapshot", "in-both"], ["one", "2"]),
    (["LRANGE", "in-log", "0", "-1"], ["a", "b"]),
]
CONTINUATION = [(["INCR", "in-both"], 3)]


def write(cluster, server):
    """Writes through a follower, so that the log has receipts, before and after a snapshot."""
    cluster.transfer(1)
    follower = cluster.client(2)
    follower("HOLDFAST", "HISTORY", "PURGE")
    with socket.create_server(("127.0.0.1", 0)) as silent_primary:
        follower("REPLICAOF", *silent_primary.getsockname())
        follower("REPLICAOF", "NO", "ONE")
    follower("CONFIG", "SET", "maxmemory-policy", "volatile-ttl")
    follower("SET", "in-snapshot", "one")
    follower("INCR", "in-both")
    follower("SHARD", "INIT")
    follower("SHARD", "MODE", "STRICT")
    for node in IDS:
        cluster.wait_until_current(node)
        cluster.client(node)("SAVE")
    follower("SHARD", "MODE", "OPEN")
    cluster.wait_until_current(2)
    follower("CONFIG", "SET", "set-max-intset-entries", "7")
    follower("RPUSH", "in-log", "a", "b")
    # A failover with a command in flight makes the follower resolve its connection.
    follower.socket.sendall(b"BLPOP absent 0\r\n")
    cluster.kill(1)
    cluster.start(1, server)
    cluster.wait_until_current(2)
    cluster.client(2)("INCR", "in-both")
    for node in IDS:
        cluster.wait_until_current(node)


def pack(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    packed = subprocess.run(["zstd", "-19"], input=content, capture_output=True, check=True).stdout
    path.with_name(f"{path.name}.zst").write_bytes(packed)


def main():
    server, output = sys.argv[1], Path(sys.argv[2])
    output.mkdir()
    with tempfile.TemporaryDirectory() as scratch:
        with Cluster(Path(scratch) / "cluster") as cluster:
            cluster.start_all([server] * len(IDS))
            write(cluster, server)
        for node in IDS:
            for path, content in cluster.files(node).items():
                pack(output / path.relative_to(cluster.folder), content)
    for name, pairs in (("reads.jsonl", READS), ("continuation.jsonl", CONTINUATION)):
        pack(output / name, "".join(f"{json.dumps(pair)}\n" for pair in pairs).encode())


if __name__ == "__main__":
    main()
