"""A run that could not look, or that finds entries gone, does not pass."""

import hashlib
import shlex

import pytest

from .archives import KEY, MARK, ONE_ENTRY_A_FILE, PERMISSIONS, Place, in_ci, only, times_of

NOTHING_DUE = ("--older-than", "1000y")


@pytest.mark.long
def test_a_deleted_stream_is_reported_and_restored(archive, client):
    client.flushall()
    for key in (KEY, "other-journal"):
        archive.add([1], key=key)
    archive.run()
    archive.add([2])
    client.xgroup_create(KEY, "workers", 0)
    client.hset("account", "balance", 1)
    client.delete(KEY)
    archive.refuse(f"{KEY}: the stream is gone", *NOTHING_DUE)
    archive.run(pattern="other-*")

    client.xgroup_create(KEY, "workers", 0, mkstream=True)
    client.pipeline().hset("account", "balance", 2).hincrby("account", "count").xadd(KEY, {"value": "x"}, id=3).execute()
    client.xreadgroup("workers", "worker", {KEY: ">"})
    archive.refuse(f"--skip-flush --pattern '{KEY}'", *NOTHING_DUE)
    client.unlink("account", KEY)
    archive.add([4])
    for _ in range(2):
        archive.scene.run("restore", "node", "--skip-flush", "--pattern", "*", "--into", archive.url)
    assert not client.exists("account")
    archive.run()
    assert archive.times() == [1, 2, 3, 4]

    # An earlier flush that was undone must not be chosen again.
    client.flushall()
    archive.scene.run("restore", "node", "--before-flush", "--into", archive.url)
    client.delete(KEY)
    archive.add([5])
    repair = ("--skip-flush", "--flush-lookback", "0s", "--pattern", KEY)
    archive.scene.run("restore", "node", *repair, "--into", archive.url)
    archive.run()
    assert archive.times() == [1, 2, 3, 4, 5]


@in_ci(Place.ENCRYPTED)
def test_a_stream_deleted_before_its_first_file_is_reported(archive, client):
    archive.add([1])
    client.xgroup_create("empty-journal", "workers", 0, mkstream=True)
    archive.run(*NOTHING_DUE)
    assert not any(KEY.encode() in archive.get(name) for name in archive.names() if name.endswith(".age"))
    client.delete(KEY)
    archive.refuse(f"{KEY}: the stream is gone", *NOTHING_DUE)
    archive.add([2])
    archive.refuse(f"--skip-flush --pattern '{KEY}'", *NOTHING_DUE)
    archive.times(status=4, message="is gone")
    archive.scene.run("restore", "node", "--skip-flush", "--pattern", KEY, "--into", archive.url)
    archive.run(*NOTHING_DUE)
    assert archive.times() == [1, 2]

    client.flushall()
    client.xgroup_create(KEY, MARK, 0, mkstream=True)
    for key in (KEY, "empty-journal"):
        archive.add([3], key=key)
        archive.refuse("none of its entries was archived", pattern=key)
    archive.run("--accept-gap", *NOTHING_DUE)
    archive.run()
    assert archive.times() == [3]


def test_a_rewound_stream_is_reported_at_once(archive, client):
    dumps = []
    archive.add([1])
    archive.run()
    for time in (2, 3):
        dumps.append(client.dump(KEY))
        archive.add([time])
    dumps.append(client.dump(KEY))
    archive.run(*ONE_ENTRY_A_FILE)
    for last in (1, 2):
        client.restore(KEY, 0, dumps[last - 1], replace=True)
        for flags in ((), ("--until", 3)):
            archive.times(*flags, status=4, message=archive.name(last + 1))
        assert archive.times("--until", last) == [*range(1, last + 1)]
        archive.refuse(archive.name(last + 1), *NOTHING_DUE)
    client.restore(KEY, 0, dumps[2], replace=True)
    assert archive.times() == [1, 2, 3]
    archive.run(*NOTHING_DUE)


@in_ci(Place.ENCRYPTED)
def test_a_stream_that_a_restore_has_removed_is_rewound_by_its_name(archive, client):
    archive.add([1], key="other-journal")
    for time, earlier_remedy in (2, None), (3, "--accept-gap"):
        archive.add([time])
        archive.run()
        assert archive.times() == [time]
        client.delete(KEY)
        archive.refuse("use --rewind with its exact name", "--rewind")
        if earlier_remedy:
            archive.run(earlier_remedy, pattern=KEY)
        assert f"1 entries from {time}-0 to {time}-0" in archive.run("--rewind", pattern=KEY, status=1)
        archive.run()
        # The next rewind may come within the same second, and so use the same folder.
        [saved] = [name for name in archive.names() if name.startswith("set-aside-")]
        archive.put(saved, None)
    archive.add([4])
    archive.run(*NOTHING_DUE)
    client.delete(KEY)
    archive.run("--rewind", pattern=KEY)
    archive.run()


def test_a_stream_may_end_and_begin_again(archive, client):
    for key in (KEY, "other-journal"):
        archive.add([1], key=key)
    archive.run()
    for time in (2, 3):
        client.delete(KEY)
        archive.refuse("the stream is gone")
        archive.run("--accept-gap", pattern=KEY)
        archive.run()
        archive.add([time])
        archive.refuse("no mark")
        archive.run("--accept-gap", pattern=KEY)
    assert archive.times(status=1, message="gap") == [1, 2, 3]


def test_an_undone_loss_hides_no_later_one(archive, client):
    far = 2**60
    archive.add([1])
    archive.run()
    archive.add([2, far, far + 1])
    earlier = client.dump(KEY)
    client.xdel(KEY, far, far + 1)
    assert "2 lost" in archive.run(status=1)
    client.restore(KEY, 0, earlier, replace=True)
    archive.refuse("--rewind")
    archive.run("--rewind")
    assert "lost" not in archive.check()
    client.xdel(KEY, far)
    assert "1 lost" in archive.run(status=1)


def test_a_bounded_read_notices_stale_files(archive, client):
    archive.add([1])
    archive.run()
    earlier = client.dump(KEY)
    archive.add([2, 3, 4], value="undone")
    archive.run(*ONE_ENTRY_A_FILE)
    stale = {name: archive.get(name) for name in map(archive.name, (2, 3, 4))}
    client.restore(KEY, 0, earlier, replace=True)
    archive.add([2, 3, 4, 5, 6])
    archive.run("--rewind", *ONE_ENTRY_A_FILE)
    for name, content in stale.items():
        archive.put(name, content)
    archive.times("--until", 2, status=1, message=archive.name(4))


def test_adjacent_ranges_share_no_entry(archive, client):
    midnight = 1_700_006_400_000
    ids = [f"{midnight - 1}-0", f"{midnight}-0", f"{midnight}-1", f"{midnight + 1}-0"]
    for it in ids:
        client.xadd(KEY, {"value": "x"}, id=it)
    archive.run(*ONE_ENTRY_A_FILE)
    for bound in (midnight, "2023-11-15T00:00Z", "2023-11-15T01:00:00+01:00"):
        ranges = [[line["id"] for line in archive.read(flag, bound)] for flag in ("--until", "--after")]
        assert ranges == [ids[:3], ids[3:]], (bound, ranges)
    assert [line["id"] for line in archive.read("--after", "2023-11-14T23:59:59.999Z")] == ids[1:]
    assert len(archive.read("--until", "2023-12-01T00:00Z", status=1, message=f"the archive ends at {ids[-1]}")) == len(ids)
    assert len(archive.read("--until", ids[-1])) == len(archive.times("--until", "2023-12-01T00:00Z")) == len(ids)
    assert archive.read("--after", 2023, "--until", 2024, status=2, message="or the id as 02023") == []
    assert archive.read("--until", "2023-12-01", status=2, message="2023-12-01T23:59:59.999Z") == []
    assert archive.read("--after", "2023-12-01T00:00Z", status=1, message="the archive ends at") == []


@in_ci(Place.ENCRYPTED_S3)
def test_a_rewind_is_described_read_and_undone(archive, client):
    root = archive.path
    archive.add([1])
    archive.run()
    earlier = client.dump(KEY)
    archive.add([2, 3, 4])
    archive.run(*ONE_ENTRY_A_FILE)
    latest = client.dump(KEY)
    client.restore(KEY, 0, earlier, replace=True)
    output = archive.run("--rewind")
    assert "3 entries from 2-0 to 4-0, and may be the only copy" in output, output
    command = shlex.split(output.partition("Read them with: holdfast-doctor")[2].splitlines()[0])
    assert '"id":"4-0"' in archive.scene.run(*command)

    archive.path = command[-2]
    for after in range(5):
        assert times_of(archive.read("--after", after, message="files 2 to 4")) == [*range(max(after, 1) + 1, 5)]
    archive.times(status=4, message="leave out --live")
    archive.path = root

    for name in archive.names():
        if name.startswith("set-aside-"):
            archive.put(name.partition("/")[2], archive.get(name))
    client.restore(KEY, 0, latest, replace=True)
    archive.run()
    assert archive.times() == [1, 2, 3, 4]


def test_a_destroyed_mark_is_created_again(archive, client):
    archive.add([1, 2])
    archive.run(*ONE_ENTRY_A_FILE)
    archive.add([3])
    client.xgroup_destroy(KEY, MARK)
    archive.refuse("XGROUP DESTROY")
    client.xgroup_create(KEY, MARK, "2-0")
    client.xgroup_createconsumer(KEY, MARK, f"2:{hashlib.sha256(archive.text(2)).hexdigest()}")
    archive.run(*NOTHING_DUE)
    archive.run()
    assert (archive.times(), client.xlen(KEY)) == ([1, 2, 3], 0)
    client.delete(KEY)
    archive.refuse("Repair first")


@only(Place.S3)
def test_an_unreadable_file_stops_only_its_stream(archive, client):
    keys = ["a-journal", "b-journal", "c-journal", "d-journal"]
    for key in keys:
        archive.add([1], key=key)
    archive.run()
    faults = {archive.name(1, key): (403, "InvalidObjectState") for key in keys[:2]}
    faults[archive.name(1, keys[2])] = (400, "InvalidRequest")
    archive.scene.gateway.fault = lambda request: faults.get(request.path.partition(archive.scene.prefix)[2])
    for key in keys:
        archive.add(range(2, 7), key=key)
    assert "InvalidObjectState" in archive.run(*ONE_ENTRY_A_FILE, status=4)
    assert [client.xlen(key) for key in keys] == [5, 5, 5, 0]

    faults = {archive.name(number, keys[3]): (403, "InvalidObjectState") for number in range(1, 5)}
    assert times_of(archive.read("--after", 5, key=keys[3])) == [6]
    archive.read("--after", 2, key=keys[3], status=4, message="InvalidObjectState")


@only(Place.S3)
def test_a_bounded_read_of_files_needs_no_later_ones(archive):
    archive.add([1, 2, 3])
    archive.run(*ONE_ENTRY_A_FILE)
    archive.freeze(archive.name(3))
    assert times_of(archive.read("--until", 1)) == [1]
    archive.times("--until", 1, status=4, message="InvalidObjectState")


@only(Place.S3)
def test_a_cold_deleted_stream_fails_only_runs_that_may_select_it(archive, client):
    for key in (KEY, "current"):
        archive.add([1], key=key)
    archive.run(pattern="*")
    client.delete(KEY)
    archive.freeze(archive.name(1))
    archive.run(pattern="current")
    assert "warning" not in archive.run(pattern="current*")
    archive.refuse(f"{KEY}: the stream is gone", pattern="*")
    archive.freeze(archive.name(1), archive.seen_name())
    archive.run(pattern="current")
    archive.refuse("its name cannot be read", pattern="*")
    # Release 0.4.0 leaves no such record.
    archive.put(archive.seen_name(), None)
    archive.freeze(archive.name(1))
    assert "its name cannot be read" in archive.run(pattern="current*")


def test_a_missing_permission_is_named(archive, client):
    archive.url = archive.url.replace("//", "//journal:secret@")
    for command in ("scan", "time", "info", "eval", "atomic", "xinfo", "xrange", "xpending", "xgroup", "xtrim"):
        key = f"{len(client.keys())}-journal"
        archive.add([1], key=key)
        client.xgroup_create(key, "done", "$")
        client.execute_command("ACL", "SETUSER", "journal", "on", ">secret", "~*", *PERMISSIONS.split(), f"-{command}")
        output = archive.run(pattern=key, status=4)
        assert command in output.lower(), (command, output)
        assert client.xlen(key) == 1
