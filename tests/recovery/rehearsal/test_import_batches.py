"""A follower applies a batch in one step, so an import must keep its batches small."""

import shutil

import pytest
from servers.children import pause, resume
from servers.group import STABLE
from servers.resp3 import Client, parse_info
from servers.shards import wait_for

KEYS_COUNT = 100
VALUE_BYTES = 200_000


def imported_count(client):
    return int(parse_info(client("INFO", "persistence"))["import_items"])


@pytest.mark.long
def test_an_import_waits_for_slow_commits(start_group, files):
    group = start_group(*STABLE, "--holdfast-files-dir", files, "--wal-overlap-iops", 0)
    leader = group.leader()
    followers = [node.process for node in group.nodes if node is not leader]
    leader.call("DEBUG", "POPULATE", KEYS_COUNT, "key", VALUE_BYTES)
    wait_for(lambda: leader.call("SAVE"), "a snapshot")
    shutil.copy(leader.directory / "dump.rdb", files)
    with Client(leader.port) as operator, Client(leader.port) as observer:
        # In one write, so that the pause begins before the import's task.
        operator.socket.sendall(b"HOLDFAST IMPORT dump.rdb REPLACE\r\nCLIENT PAUSE 600000 WRITE\r\n")
        assert [operator.stream.readline() for _ in range(2)] == [b"+Background import started\r\n", b"+OK\r\n"]
        for process in followers:
            pause(process)
        operator.socket.sendall(b"CLIENT UNPAUSE\r\n")
        wait_for(lambda: imported_count(observer) > 0, "the first keys")
        # Each reply gives the import a turn.
        counts = [imported_count(observer) for _ in range(KEYS_COUNT)]
        for process in followers:
            resume(process)
    assert max(counts) < KEYS_COUNT / 2
