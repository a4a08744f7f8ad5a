"""What happens to a stream over the years: growth, slow consumers, restores and flushes."""

import hashlib
import itertools

import pytest
import redis
from recovery.backup.scene import Node
from servers.polling import wait_for

from .archives import KEY, MARK, ONE_ENTRY_A_FILE, PERMISSIONS, Place, in_ci, times_of

ROOM_BYTES = 4 * 2**20


def test_old_entries_move_and_any_range_returns(archive, client):
    now = client.time()[0] * 1000
    times = [*range(2, 42, 2), now, 2**64 - 1]
    archive.add(times)
    archive.add([1], key="other")
    client.set("no-journal", "a string")
    client.execute_command("ACL", "SETUSER", "journal", "on", ">secret", "~*journal", *PERMISSIONS.split())
    archive.url = archive.url.replace("//", "//journal:secret@")
    assert "archived 20 entries in 7 files, trimmed 20" in archive.run("--file-bytes", 150)
    assert (client.xlen(KEY), client.xlen("other")) == (2, 1)
    assert archive.header(1) == {"previous": None, "counted": 3, "lost": 0}
    assert archive.header(7) == {"previous": hashlib.sha256(archive.text(6)).hexdigest(), "counted": 20, "lost": 0}
    assert archive.mark() == f"7:{hashlib.sha256(archive.text(7)).hexdigest()}"
    assert archive.read("--until", 2) == [{"key": KEY, "id": "2-0", "fields": {"value": "x"}}]
    for after, until in itertools.combinations((0, 6, 7, 20, 39, 40, now, times[-1]), 2):
        assert archive.times("--after", after, "--until", until) == [it for it in times if after < it <= until]
    archive.run("--older-than", "0s")
    assert (times_of(archive.read()), client.xlen(KEY)) == (times, 0)
    assert "files: 8, entries: 22" in archive.check()


@in_ci(Place.ENCRYPTED)
def test_every_byte_returns(archive):
    client, key = archive.node.redis_py(db=3, decode_responses=False), b'\xff"/../journal'
    entries = [[b"a", bytes(range(256))], [b"a", b"1", b"a", b"2"], ["é".encode(), "商".encode()], [b"", b""]]
    # After many small entries, these overflow a page.
    entries += [[b"file", b"{"]] * 30 + [[b"large", b"x" * 2**20]] * 9
    for words in entries:
        client.execute_command("XADD", key, "*", *words)
    archive.url += "/3"
    archive.run()
    live = archive.read("--live", archive.url, key=key)
    archive.run("--older-than", "0s")
    assert archive.read("--db", 3, key=key) == live
    for line, words in zip(live, entries, strict=True):
        texts = [line["key"], *(line.get("pairs") or itertools.chain(*line["fields"].items()))]
        assert [it.encode("utf-8" if line["charset"] == "utf-8" else "latin-1") for it in texts] == [key, *words]


def test_groups_keep_what_they_need(archive, client):
    archive.add(range(1, 13))
    client.xgroup_create(KEY, "slow", 0)
    client.xreadgroup("slow", "worker", {KEY: ">"}, count=9)
    client.xack(KEY, "slow", 1, 2, 4, 5, 6, 7, 8, 9)
    assert "archived 12 entries in 1 files, trimmed 2" in archive.run()
    assert "the group slow has read and acknowledged them only up to 2-" in archive.run()
    assert archive.times() == [*range(1, 13)]
    client.xack(KEY, "slow", 3)
    archive.refuse("no archive here", to="elsewhere")
    assert "archived 0 entries in 0 files, trimmed 7" in archive.run()
    client.xreadgroup("slow", "worker", {KEY: ">"}, count=1)
    output = archive.run("--trim-unread", status=1)
    assert "group slow" in output, output
    assert archive.times("--after", output.partition("--after ")[2].partition("`")[0]) == [10, 11, 12]
    assert client.xlen(KEY) == 0
    assert "warning" not in archive.run("--trim-unread")


def test_a_flushed_change_stream_gets_only_advice_that_works(archive, client):
    wait_for(lambda: archive.node.call("CHANGES", "CREATE", "journal", "PREFIX", "account:"), "the rule")
    client.set("account:1", 30)
    wait_for(lambda: "archived 1 entries" in archive.run("--older-than", "0s"), "the first file")
    client.flushall()
    read = archive.scene.run("journal", "read", archive.path, "journal", "--live", archive.url, status=4)
    for said in archive.run("--older-than", "0s", status=4), read:
        assert "--before-flush --output FILE" in said and "--skip-flush" not in said, said
    archive.run("--older-than", "0s", "--accept-gap")


def test_an_awaited_group_keeps_its_changes(archive, client):
    wait_for(lambda: archive.node.call("CHANGES", "CREATE", "journal", "PREFIX", "account:"), "the rule")
    client.xgroup_create("journal", "mirror", 0)
    client.flushall()
    client.set("account:1", 30)
    assert "archived 2 entries in 1 files, trimmed 0" in archive.run("--older-than", "0s")
    assert "awaits the group mirror" in archive.run()
    client.xgroup_create("journal", "mirror", "$")
    archive.run()
    assert client.xlen("journal") == 0


@pytest.mark.parametrize(("denied", "group"), [((), "the awaited group mirror"), (("-changes",), "an awaited group")])
def test_trimming_what_an_awaited_group_needs_is_reported(archive, client, denied, group):
    client.execute_command("ACL", "SETUSER", "journal", "on", ">secret", "~*", "+@all", *denied)
    archive.url = archive.url.replace("//", "//journal:secret@")
    wait_for(lambda: archive.node.call("CHANGES", "CREATE", "journal", "PREFIX", "account:"), "the rule")
    client.xgroup_create("journal", "mirror", 0)
    client.flushall()
    client.set("account:1", 30)
    output = archive.run("--older-than", "0s", "--trim-unread", status=1)
    assert group in output, output
    assert len(archive.read("--after", output.partition("--after ")[2].partition("`")[0], key="journal")) == 2
    client.xgroup_destroy("journal", "mirror")
    client.set("account:1", 40)
    archive.run("--older-than", "0s", "--trim-unread")
    assert client.xlen("journal") == 0


def test_entries_that_others_remove_are_counted(archive, client):
    archive.add([1, 2])
    archive.run()
    archive.add([3, 4])
    client.xtrim(KEY, 0, approximate=False)
    assert "2 lost entries" in archive.run(status=1)
    assert archive.times(status=1, message="2 lost entries") == [1, 2]
    archive.add([5, 6, 7])
    client.xdel(KEY, 6)
    assert "3 lost entries" in archive.run(status=1)
    archive.run()
    assert archive.times(status=1, message="3 lost entries") == [1, 2, 5, 7]
    assert "3 lost entries" in archive.check()
    assert archive.times("--after", 5, status=1, message="up to 6-0 were deleted") == [7]
    client.xadd("capped", {"value": "x"}, maxlen=0, approximate=False)
    assert "1 lost entries" in archive.run(pattern="capped", status=1)


def restore(archive, name, status):
    archive.node.kill()
    archive.use(Node(archive.scene, name, ("--import", f"{name}.rdb")).launch().wait_until_serving())
    archive.run("--take-over", "--older-than", "1000y", status=status)


@in_ci(Place.ENCRYPTED_S3)
def test_a_restore_continues_or_rewinds(archive):
    archive.add([1])
    archive.run()
    for name, times in (("older", [2, 3]), ("recent", [4, 5])):
        archive.add(times)
        archive.scene.run("restore", "node", "--output", f"{name}.rdb")
    archive.run(*ONE_ENTRY_A_FILE)

    restore(archive, "recent", status=0)
    archive.add([6])
    archive.run()
    assert (archive.times(), archive.client.xlen(KEY)) == ([1, 2, 3, 4, 5, 6], 0)

    restore(archive, "older", status=4)
    archive.add([4, 7], value="other")
    assert archive.times("--until", 3) == [1, 2, 3]
    assert archive.times(status=4, message=archive.name(4)) == []
    archive.refuse(archive.name(4), "--take-over")
    archive.refuse("--rewind", "--take-over", "--accept-gap")
    abandoned = [archive.get(archive.name(number)) for number in (4, 5, 6)]
    archive.run("--take-over", "--rewind")
    assert [archive.get(name) for name in archive.names() if name.startswith("set-aside-")] == abandoned
    assert [line["fields"]["value"] for line in archive.read()] == ["x", "x", "x", "other", "other"]
    archive.check()


def test_a_flush_is_undone_or_accepted(archive, client):
    archive.add([1, 2])
    archive.run()
    archive.add([3])
    client.flushall()
    archive.add([4])
    archive.refuse("--accept-gap")
    assert archive.times(status=4, message="lost its mark") == []
    archive.scene.run("restore", "node", "--skip-flush", "--pattern", "*", "--into", archive.url)
    archive.run()
    assert archive.times() == [1, 2, 3, 4]

    client.flushall()
    archive.add([4, 6])
    client.xgroup_create(KEY, MARK, 0)
    archive.refuse("above 4-0", "--accept-gap")
    client.xdel(KEY, 4)
    archive.run("--accept-gap", "--older-than", "1000y")
    assert archive.mark().endswith(":gap")
    archive.add([7])
    archive.run(*ONE_ENTRY_A_FILE)
    assert [archive.header(number)["lost"] for number in (3, 4)] == [None, 0]
    assert archive.times(status=1, message="gap") == [1, 2, 3, 4, 6, 7]
    assert "gap before 6-0" in archive.check()

    client.flushall()
    archive.add([8])
    assert "all its archived files are set aside" in archive.run("--rewind", status=1)


def totals(place_in_ci):
    """`total` gives the bytes that pass through, for a `maxmemory`."""
    long = [pytest.param(it, lambda limit: 20 * limit, id=f"{it.value}-long", marks=pytest.mark.long) for it in Place]
    short = pytest.param(place_in_ci, lambda _: 2 * ROOM_BYTES, id=place_in_ci.value)
    return pytest.mark.parametrize(("place", "total"), [short, *long])


@totals(Place.S3)
def test_a_journal_stays_flat(archive, total):
    fill_and_archive(archive, total, lambda pipe, value: pipe.xadd(KEY, {"new": value}), KEY, status=0)


@totals(Place.DIRECTORY)
def test_a_stalled_change_stream_stays_flat(archive, client, total):
    wait_for(lambda: archive.node.call("CHANGES", "CREATE", "journal", "PREFIX", "account:"), "the rule")
    for group in (MARK, "stalled"):
        client.xgroup_create("journal", group, 0)
    fill_and_archive(archive, total, lambda pipe, value: pipe.set("account:1", value), "journal", status=1)


def counted_bytes(client):
    """What counts against `maxmemory`. The log's cached tail does not, and may stay while nothing is written."""
    memory = client.info("memory")
    return memory["used_memory"] - memory["mem_not_counted_for_evict"]


def fill_and_archive(archive, total, write, key, status):
    """Each round writes until OOM."""
    client, requests, value_bytes = archive.client, archive.scene.gateway.requests, 4000
    limit = counted_bytes(client) + ROOM_BYTES
    numbers, written, rounds = itertools.count(), [], []
    while len(written) * value_bytes < total(limit):
        client.config_set("maxmemory", limit)
        wait_for(lambda: counted_bytes(client) < limit - ROOM_BYTES / 2, "the memory of the last round")
        refusals = []
        while not refusals:
            batch, pipe = list(itertools.islice(numbers, 16)), client.pipeline(transaction=False)
            for number in batch:
                write(pipe, str(number).ljust(value_bytes))
            replies = dict(zip(batch, pipe.execute(raise_on_error=False), strict=True))
            refusals = [number for number in batch if isinstance(replies[number], redis.ResponseError)]
            assert all("maxmemory" in str(replies[number]) for number in refusals), replies
            written += [number for number in batch if number not in refusals]
        # Buffers that the server frees must not end the shortage before the run does.
        client.config_set("maxmemory", 1)
        requests.clear()
        archive.run("--older-than", "0s", "--trim-unread", status=status)
        wait_for(lambda: archive.node.call("SAVE"), "a snapshot")
        rounds.append((len(requests), client.memory_usage(key), (archive.node.directory / "dump.rdb").stat().st_size))
    counts, memory, snapshots = zip(*rounds, strict=True)
    assert max(counts[1:]) == counts[1], counts
    assert max(memory) < memory[0] + value_bytes, memory
    assert max(snapshots) < snapshots[0] + value_bytes, snapshots
    assert [int(line["fields"]["new"]) for line in archive.read(key=key)] == written
    print(f"{len(written) * value_bytes / limit:.1f} times maxmemory; {counts[-1]} S3 requests a run")
