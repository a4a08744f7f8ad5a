"""A server whose disk is too small, or full. Caller: `__main__.py`. Needs root, for a small file system."""

import contextlib
import subprocess
import time

import redis
from checks import client, digest, expect
from servers import Server, temporary_directory

_DISK_MIB = 160
_KEYS = 20_000
_SECONDS_MAX = 60


@contextlib.contextmanager
def _small_disk():
    place = temporary_directory("full")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={_DISK_MIB}m", "tmpfs", place], check=True)
    try:
        yield place
    finally:
        subprocess.run(["umount", "--lazy", place], check=True)
        place.rmdir()


def _write(link, dice, count):
    """Overwrites keys, a hundred at a time; raises the first error."""
    blob = dice.randbytes(1 << 16)
    for _ in range(count // 100):
        pipe = link.pipeline(transaction=False)
        for _ in range(100):
            at = dice.randrange(len(blob) - 1000)
            pipe.set(f"key:{dice.randrange(_KEYS)}", blob[at : at + 1000])
        pipe.execute()


def _is_refused(link, dice, count):
    """Overwrites keys, and says whether the disk was too full for one of them."""
    try:
        _write(link, dice, count)
    except redis.ResponseError as error:
        expect("MISCONF The disk is full" in str(error), True, f"the reason is named: {error}")
        return True
    return False


def _until(what, is_so):
    deadline = time.monotonic() + _SECONDS_MAX
    while not is_so():
        expect(time.monotonic() < deadline, True, f"in time: {what}")
        time.sleep(0.05)


def full(flavour, dice):
    """Used files of the log make way for snapshots; on a full disk writes are refused, and only they."""
    options = ("--save", "", "--wal-segment-bytes", "4mb", "--holdfast-snapshot-log-bytes", "24mb")
    with _small_disk() as place, Server(flavour, extra=options, directory=place / "data") as server:
        link = client(server)
        # Several times the disk: what snapshots have made superfluous would fill it. On a busy machine the log may be faster than
        # they are, and then writes are refused for a while.
        for _ in range(500):
            _until("room for writes", lambda: not _is_refused(link, dice, 1000))
        _until("a snapshot", lambda: link.info("persistence")["rdb_last_bgsave_status"] == "ok")

        with open(place / "other", "ab", buffering=0) as other:

            def is_refused():
                # Whatever the server gives back is taken by others.
                with contextlib.suppress(OSError):
                    while True:
                        other.write(bytes(1 << 16))
                return _is_refused(link, dice, 100)

            _until("a refusal", is_refused)
        expect(link.exists("key:1"), 1, "a read on a full disk")
        before = digest(server)
        (place / "other").unlink()
        _until("writes again", lambda: not _is_refused(link, dice, 100))
        link.flushall()
        _write(link, dice, 1000)
        expect(digest(server) != before, True, "the data changed")
        before = digest(server)
        server.kill()
        server.start()
        expect(digest(server), before, "the data after a kill")
    _too_large(flavour)


def _too_large(flavour):
    """A new node has a small reserve. A write that exceeds it is refused, and holds up nothing."""
    with _small_disk() as place, Server(flavour, directory=place / "data") as server:
        link = client(server)
        _until("the spare segments", lambda: link.info("persistence")["log_disk_bytes"] >= 5 << 20)
        with open(place / "other", "ab", buffering=0) as other, contextlib.suppress(OSError):
            while True:
                other.write(bytes(1 << 16))
        try:
            answer = link.set("large", bytes(6 << 20))
        except redis.ResponseError as error:
            answer = str(error)
        expect(str(answer).startswith("MISCONF The disk is nearly full"), True, f"a refusal: {answer}")
        expect(link.dbsize(), 0, "a read after the refusal")
        (place / "other").unlink()
        _until("a write of that size", lambda: link.set("large", bytes(6 << 20)))
