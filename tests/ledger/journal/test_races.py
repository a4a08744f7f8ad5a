"""Holds a run at one request to S3, and lets something else happen meanwhile."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from servers.polling import wait_for

from .archives import KEY, Place, only, times_of

pytestmark = only(Place.S3)


@contextlib.contextmanager
def held(archive, action, name, *methods):
    """Starts `action`, and holds the last of these requests for an object during the block. Yields its future."""
    awaited, released = list(methods), threading.Event()

    def hold(request):
        if awaited and request.method == awaited[0] and name in request.path:
            del awaited[0]
            if not awaited:
                released.wait()

    archive.scene.gateway.fault = hold
    with ThreadPoolExecutor() as pool:
        future = pool.submit(action)
        try:
            wait_for(lambda: not awaited or future.done(), f"the requests {methods}")
            assert not awaited, f"no {awaited} in: {future.result()}"
            yield future
        finally:
            released.set()
        future.result()


def begin(archive):
    """File 1 has entry 1, and the entries 2 and 3 are due."""
    archive.add([1])
    archive.run()
    archive.add([2, 3])
    return archive.client


def test_a_file_that_does_not_read_back_trims_nothing(archive):
    client = begin(archive)
    with held(archive, lambda: archive.run(status=1), archive.name(2), "PUT", "GET"):
        archive.put(archive.name(2), archive.get(archive.name(2))[:-1])
    assert client.xlen(KEY) == 2
    archive.run("--rewind")
    assert (archive.times(), client.xlen(KEY)) == ([1, 2, 3], 0)


def test_a_late_run_replaces_no_file(archive):
    begin(archive)
    with held(archive, archive.run, archive.name(2), "PUT"):
        archive.add([4])
        archive.run()
    assert archive.times() == [1, 2, 3, 4]


def test_a_late_run_does_not_move_the_mark_back(archive):
    # The group keeps the file's last entry in the stream, so that only the mark differs.
    begin(archive).xgroup_create(KEY, "stalled", 0)
    with held(archive, archive.run, archive.name(2), "PUT", "GET") as late:
        archive.add([4])
        archive.run()
    assert archive.mark().startswith("3:")
    assert "archived 0 entries" in late.result()


def test_a_restore_during_a_run_trims_nothing(archive):
    client = begin(archive)
    earlier = client.dump(KEY)
    archive.add([4])
    with held(archive, lambda: archive.run(status=4), archive.name(2), "PUT"):
        client.restore(KEY, 0, earlier, replace=True)
        archive.add([4], value="other")
    assert client.xlen(KEY) == 3


def test_a_reader_follows_the_mark(archive):
    begin(archive)
    archive.add(range(4, 100))
    with held(archive, archive.times, archive.name(1), "GET") as reader:
        archive.run("--file-bytes", 2000)
    assert reader.result() == [*range(1, 100)]


def test_a_store_that_replaces_files_is_refused(archive):
    begin(archive)

    def ignore_condition(request):
        if request.method == "PUT":
            archive.put(request.path.partition(archive.scene.prefix)[2], None)

    archive.scene.gateway.fault = ignore_condition
    archive.refuse("conditional writes")


def test_a_stream_that_the_scan_missed_is_not_gone(archive):
    """It is absent during the scan only, as when its slot is between two shards."""
    client = begin(archive)
    stream = client.dump(KEY)
    client.delete(KEY)
    with held(archive, archive.run, archive.seen_name(), "GET"):
        client.restore(KEY, 0, stream)
    assert times_of(archive.read()) == [1, 2, 3]


def test_an_idle_stream_costs_one_request(archive):
    begin(archive).xgroup_create(KEY, "stalled", 0)
    archive.run()
    archive.scene.gateway.requests.clear()
    archive.run()
    paths = [request.path for request in archive.scene.gateway.requests]
    names = ["a listing" if "list-type" in path else path.rpartition("/")[2] for path in paths]
    of_run = ["holdfast-journal", "holdfast-manifest", "a listing", "a listing", "holdfast-manifest"]
    assert names == [*of_run, "000000000003.jsonl.zst"], names
