"""A server whose disk is too small, or full. Caller: `__main__.py`. Needs root, for a small file system."""

import contextlib
import pathlib
import random
import subprocess
import time

import redis
from checks import client, digest, expect
from servers import Server, temporary_directory
from servers.flavour import Flavour

_DISK_MIB = 160
_KEYS = 20_000
_SECONDS_MAX = 60


@contextlib.contextmanager
def _small_disk(mib=_DISK_MIB):
    place = temporary_directory("full")
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mib}m", "tmpfs", place], check=True)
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
    _every_request(flavour)
    _flush_of_a_slot(flavour)
    _drop_of_an_index(flavour)
    _scripts(flavour)
    _huge_script(flavour)
    _huge_result(flavour)
    _expiry(flavour)
    _change_stream(flavour)
    _transactions(flavour)
    _little_data(flavour, dice)
    _no_inodes(flavour)
    _idle(flavour, dice)


def _too_large(flavour):
    """A new node has a small reserve. A write that exceeds it is refused, and holds up nothing."""
    with _small_disk() as place, Server(flavour, directory=place / "data") as server:
        link = client(server)
        _until("the spare segments", lambda: link.info("persistence")["log_disk_bytes"] >= 5 << 20)
        _fill(place)
        try:
            answer = link.set("large", bytes(6 << 20))
        except redis.ResponseError as error:
            answer = str(error)
        expect(str(answer).startswith("MISCONF The disk is nearly full"), True, f"a refusal: {answer}")
        expect(link.dbsize(), 0, "a read after the refusal")
        (place / "other").unlink()
        _until("a write of that size", lambda: link.set("large", bytes(6 << 20)))


def _fill(place: pathlib.Path) -> None:
    with open(place / "other", "ab", buffering=0) as other, contextlib.suppress(OSError):
        while True:
            other.write(bytes(1 << 16))


def _is_misconf(link: redis.Redis, *command: object) -> bool:
    try:
        link.execute_command(*command)
    except redis.ResponseError as error:
        expect("MISCONF" in str(error), True, f"the disk is the reason: {error}")
        return True
    return False


def _is_refused_whole(link: redis.Redis, *commands: tuple[object, ...]) -> bool:
    pipe = link.pipeline()
    for command in commands:
        pipe.execute_command(*command)
    try:
        pipe.execute(raise_on_error=False)
    except redis.ResponseError as error:
        return "MISCONF" in str(error)
    return False


def _is_full(link: redis.Redis, place: pathlib.Path) -> bool:
    _fill(place)
    return _is_misconf(link, "SET", "filler", random.randbytes(200_000))


def _every_request(flavour: Flavour) -> None:
    """Whatever a client would add to the log is refused as a whole, and reads continue."""
    with _small_disk(64) as place, Server(flavour, directory=place / "data") as server:
        link = client(server)
        link.set("value", bytes(100_000))
        link.rpush("list", *["e"] * 60)
        link.pfadd("visitors", "a")
        known = link.script_load("return 1")
        _until("the spare segments", lambda: link.info("persistence")["log_disk_bytes"] >= 5 << 20)
        _fill(place)
        before = digest(server)

        script = ("EVAL", "for i = 1, 60 do redis.pcall('set', i, ('x'):rep(1e5)) end", 0)
        sort = "redis.call('del', 'visitors') redis.pcall('sort', 'list', 'by', 'no', 'get', 'valu*', 'store', 'out')"
        for command in (
            script,
            ("ONCE", "request", 60_000, *script),
            ("SORT", "list", "BY", "no", "GET", "valu*", "STORE", "out"),
            ("EVAL", sort, 0),
            ("SCRIPT LOAD", "-" * (6 << 20)),
            ("DEL", "value", bytes(6 << 20)),
        ):
            expect(_is_misconf(link, *command), True, f"a refusal of a large {command[0]}")
        link.execute_command("MULTI")
        for number in range(60):
            link.execute_command("APPEND", number, bytes(100_000))
        expect(_is_misconf(link, "EXEC"), True, "a refusal of a large transaction")
        expect(digest(server), before, "the data after the refusals")
        publishing = ("ONCE", "request", 60_000, "EVAL", f"redis.call('publish', 'c', 'm') {script[1]}", 0)
        expect(_is_misconf(link, *publishing), True, "a refusal of a script that has published")
        expect(link.delete("request"), 0, "the records of a script whose message was dropped")

        _until("a refusal", lambda: _is_full(link, place))
        for command in (("SCRIPT LOAD", "return 2"), ("SCRIPT FLUSH",), ("ACL SETUSER", "u"), ("ACL DELUSER", "u")):
            expect(_is_misconf(link, *command), True, f"a refusal of {command[0]}")
        before = digest(server)
        expect(link.script_load("return 1"), known, "a script that is loaded already")
        expect(link.pfcount("visitors"), 1, "a read that usually stores its result")
        expect(link.pipeline().llen("list").execute(), [60], "a transaction that only reads")
        expect(digest(server), before, "the data after the reads")


def _flush_of_a_slot(flavour: Flavour) -> None:
    """CLUSTER FLUSHSLOT logs the name of every key, so it is refused if they do not fit."""
    options = ("--cluster-enabled", "yes", "--wal-segment-bytes", "1mb", "--holdfast-history-seconds", "0")
    with _small_disk() as place, Server(flavour, extra=options, directory=place / "data") as server:
        link = client(server)
        for number in range(200):
            link.set(b"{a}%d" % number + bytes(100_000), 1)
        flush = ("CLUSTER", "FLUSHSLOT", link.execute_command("CLUSTER", "KEYSLOT", "a"))
        _until("a write", lambda: not _is_misconf(link, "SET", "other", 1))
        _fill(place)
        expect(_is_misconf(link, *flush), True, "a refusal of a large FLUSHSLOT")
        expect(link.dbsize(), 201, "the keys after the refusal")


def _drop_of_an_index(flavour: Flavour) -> None:
    """FT.DROPINDEX with DD logs the name of every document, so it is refused if they do not fit."""
    options = ("--wal-segment-bytes", "1mb", "--holdfast-history-seconds", "0")
    with _small_disk() as place, Server(flavour, extra=options, directory=place / "data") as server:
        link = client(server)
        link.execute_command("FT.CREATE", "index", "SCHEMA", "f", "TAG")
        for number in range(200):
            link.hset(b"%d" % number + bytes(100_000), "f", "v")
        _until("a write", lambda: not _is_misconf(link, "SET", "other", 1))
        _fill(place)
        expect(_is_misconf(link, "FT.DROPINDEX", "index", "DD"), True, "a refusal of a large DD")
        expect(link.ft("index").search("*").total, 200, "the documents after the refusal")


def _scripts(flavour: Flavour) -> None:
    """A tight disk changes nothing for a script that fits, and a script leaves room for the rest of its transaction."""
    with _small_disk(64) as place, Server(flavour, directory=place / "data") as server:
        link = client(server)
        expect(link.eval("redis.call('set', 'a', 1) redis.call('flushall') return redis.call('incr', 'a')", 0), 1, "FLUSHALL")
        with contextlib.suppress(redis.ResponseError):
            link.eval("redis.call('incr', 'a') error('stop')", 0)
        expect(link.incr("a"), 3, "a write before an error stays")
        link.setrange("large", 3 << 20, "x")
        link.config_set("holdfast-script-growth-max", "1mb")
        replace = "redis.call('del', 'large') redis.call('setrange', 'large', 3e6, 'x') return redis.call('del', 'large')"
        expect(link.eval(replace, 0), 1, "the savepoint's copies are not the script's growth")
        link.config_set("holdfast-script-growth-max", "1gb")

        _until("the spare segments", lambda: link.info("persistence")["log_disk_bytes"] >= 5 << 20)
        _fill(place)
        script = ("EVAL", "for i = 1, 15 do redis.call('set', i, ('x'):rep(1e5)) end", 0)
        expect(_is_refused_whole(link, script, ("SET", "queued", bytes(1_500_000))), True, "a script before a large write")
        expect(link.exists(1, "queued"), 0, "the keys of the refused transaction")

        _until("a refusal", lambda: _is_full(link, place))


def _huge_script(flavour: Flavour) -> None:
    """A transaction that exceeds a disk that is not tight is refused whole."""
    options = ("--holdfast-command-output-max", "1mb")
    with _small_disk(320) as place, Server(flavour, extra=options, directory=place / "data") as server:
        link = client(server)
        link.set("a", 3)
        huge = ("EVAL", "local value = ('x'):rep(1e6) for i = 1, 400 do redis.call('set', 'huge', value) end", 0)
        expect(_is_refused_whole(link, ("DEL", "a"), huge), True, "a refusal of the transaction")
        expect(link.mget("a", "huge"), [b"3", None], "the keys after that")


def _huge_result(flavour: Flavour) -> None:
    """A disk is tight if the result of one command may exceed it."""
    with _small_disk(320) as place, Server(flavour, directory=place / "data") as server:
        link = client(server)
        link.set("value:1", bytes(1_000_000))
        link.rpush("list", *[1] * 400)
        expect(_is_misconf(link, "SORT", "list", "GET", "value:*", "STORE", "sorted"), True, "a refusal of a large SORT")
        expect(link.exists("sorted"), 0, "the result of the refused SORT")


def _expiry(flavour: Flavour) -> None:
    """Reads continue when more keys expire than the log could record."""
    with _small_disk(64) as place, Server(flavour, extra=("--wal-segment-bytes", "1mb"), directory=place / "data") as server:
        link = client(server)
        link.execute_command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        keys = [random.randbytes(50_000) for _ in range(140)]
        for key in keys:
            link.set(key, 1, px=1)
        _until("a refusal", lambda: _is_full(link, place))
        for key in keys:
            expect(link.get(key), None, "an expired key")
        link.execute_command("DEBUG", "SET-ACTIVE-EXPIRE", 1)
        (place / "other").unlink()
        _until("the removal of the expired keys", lambda: link.dbsize() <= 1)


def _change_stream(flavour: Flavour) -> None:
    """A small write whose entries do not fit is refused, and each expiry gets its entry once there is room."""
    with _small_disk(64) as place, Server(flavour, extra=("--wal-segment-bytes", "1mb"), directory=place / "data") as server:
        link = client(server)
        link.execute_command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        keys = [f"a{number}" for number in range(150)]
        for key in keys:
            link.setrange(key, 60_000, "x")
        link.execute_command("CHANGES", "CREATE", "log", "PREFIX", "a", "VALUES", "OLD")
        _until("the spare segments", lambda: link.info("persistence")["log_disk_bytes"] >= 3 << 20)
        _fill(place)
        before = digest(server)
        script = "for _, key in ipairs(KEYS) do redis.call('del', key) end"
        for command in (("DEL", *keys), ("EVAL", script, len(keys), *keys)):
            expect(_is_misconf(link, *command), True, f"a refusal of {command[0]} with large entries")
        expect(digest(server), before, "the data after the refusals")
        # Together, because a frame for each could use up the log's last free segment.
        pipe = link.pipeline(transaction=False)
        for key in keys:
            pipe.pexpire(key, 1)
        pipe.execute()
        time.sleep(0.01)
        expect(link.mget(keys)[0], None, "a read of more expired values than fit")
        link.execute_command("DEBUG", "SET-ACTIVE-EXPIRE", 1)
        _until("a refusal", lambda: _is_full(link, place))
        expect(link.exists(*keys), 0, "the expired keys")
        (place / "other").unlink()
        _until("the removal of the expired keys", lambda: link.dbsize() <= 2)
        expect(link.xlen("log"), len(keys), "the entries")


def _transactions(flavour: Flavour) -> None:
    """A transaction whose entries do not fit is refused whole, and ONCE does not record that."""
    options = ("--wal-segment-bytes", "1mb", "--busy-reply-threshold", "1")
    with _small_disk(64) as place, Server(flavour, extra=options, directory=place / "data") as server:
        link = client(server)
        for number in range(150):
            link.setrange(f"a{number}", 60_000, "x")
        link.execute_command("CHANGES", "CREATE", "log", "PREFIX", "a", "VALUES", "OLD")
        _until("the spare segments", lambda: link.info("persistence")["log_disk_bytes"] >= 3 << 20)
        _fill(place)
        before = digest(server)
        writes = [("APPEND", f"a{number}", "y") for number in range(150)]
        once = ("ONCE", "request", 600_000)
        failing = "redis.call('atomic') redis.call('incr', 'a') error('stop')"
        starts: list[list[tuple[object, ...]]] = [
            [],
            [once],
            [once, ("ATOMIC",)],
            [once, ("EVAL", "redis.call('incr', 'a') for i = 1, 3e6 do end", 0)],
            [("INCR", "a"), ("EVAL", failing, 0)],
            [("SELECT", 1), ("INCR", "a"), ("SELECT", 0)],
            [("INCR", "a"), ("SCRIPT LOAD", "return 1")],
            [("EVAL", "redis.call('incr', 'a') redis.call('select', 1) redis.call('flushdb')", 0)],
        ]
        for start in starts:
            expect(_is_refused_whole(link, *start, *writes), True, f"a refusal after {start}")
            expect(digest(server), before, f"the data after {start}")
        large = ("EVAL", "for i = 1, 90 do redis.call('set', i, ('x'):rep(1e5)) end", 0)
        expect(_is_refused_whole(link, ("FLUSHDB",), large), True, "a refusal of a script that could not roll back")
        expect(digest(server), before, "the data after that")
        pipe = link.pipeline().incr("a").eval(failing, 0).lpop("a").script_flush().incr("a")
        expect(pipe.execute(raise_on_error=False)[-1], 2, "other errors roll back only an atomic script")
        expect(link.xlen("log"), 1, "the entries")
        (place / "other").unlink()
        _until("the retry", lambda: not _is_refused_whole(link, once, *writes))
        expect(link.xlen("log"), 151, "the entries after the retry")
        before = digest(server)
        server.kill()
        server.start()
        expect(digest(server), before, "the data after a kill")


def _little_data(flavour: Flavour, dice: random.Random) -> None:
    """With little data, snapshots keep the log within a small disk, and no write is refused."""
    with _small_disk(64) as place, Server(flavour, directory=place / "data") as server:
        link = client(server)
        for number in range(1500):
            link.set(f"key:{number % 15}", dice.randbytes(100_000))
        expect(link.dbsize(), 15, "the keys after writing twice the disk's size")


def _no_inodes(flavour: Flavour) -> None:
    """A disk that refuses files although it has free bytes is full for the history too, which resumes by itself."""
    options = ("--holdfast-history-seconds", "0", "--wal-segment-bytes", "1mb")
    with _small_disk() as place, Server(flavour, extra=options, directory=place / "data") as server:
        link = client(server)
        link.set("a", 1)
        _until("the spare segments", lambda: link.info("persistence")["log_disk_bytes"] >= 5 << 20)
        subprocess.run(["mount", "-o", "remount,nr_inodes=100", place], check=True)
        with contextlib.suppress(OSError):
            for number in range(100):
                (place / f"other{number}").touch()
        link.config_set("holdfast-history-seconds", 3600)
        _until("the history gives way", lambda: link.info("persistence")["history_state"] == "no-space")
        for other in list(place.glob("other*")):
            other.unlink()
        _until("the history resumes", lambda: link.info("persistence")["history_state"] == "on")
        expect("ALARM" in server.log_path.read_text(), False, "an alarm in the log")


def _idle(flavour: Flavour, dice: random.Random) -> None:
    """When another program fills the disk, the history stays until writes need its room."""
    with _small_disk(64) as place, Server(flavour, extra=("--save", "", "--wal-segment-bytes", "1mb"), directory=place / "data") as server:
        link = client(server)

        def info(field: str) -> int:
            return link.info("persistence")[f"history_{field}"]

        for _ in range(8):
            for _ in range(10):
                link.set("key", dice.randbytes(100_000))
            link.save()
        # The node is idle only once it has moved the last of its six purged segments there.
        _until("the whole history", lambda: info("segments") >= 6)
        kept = {*place.glob("data/history/*/base-*"), *place.glob("data/history/*/*.zst")}
        with open(place / "other", "ab", buffering=0) as other, contextlib.suppress(OSError):
            while True:
                other.write(bytes(1 << 16))
        # Its share of the disk is half of itself now. A round publishes that figure when it has pruned.
        _until("a round on the full disk", lambda: info("available_bytes") < info("bytes") or info("state") != "on")
        expect((info("state"), [path for path in kept if not path.exists()]), ("on", []), "the history of an idle node")
        before = info("bytes")
        for number in range(30):
            link.set(f"new:{number}", dice.randbytes(100_000))
        _until("the history gives way", lambda: info("bytes") < before)
