"""Damage and load of `__main__.py`: a snapshot that is spoiled while it is written, forged payloads, full speed."""

import contextlib
import socket
import subprocess
import threading
import time

import contents
import redis
from checks import client, digest, expect, refuses, snapshots, started, wait_for_save

_PAYLOADS = 10_000
_REFUSALS = ("Bad data format", "DUMP payload version or checksum are wrong")
_LOG_BYTES = 256 << 20
_SEGMENT_BYTES = 16 << 20


def spoiled(flavour, dice):
    """A byte that changes between writing and reading back: the snapshot is refused, the log kept, INFO and the log say so."""
    with started(flavour, "--rdbcompression", "no") as server:
        link = client(server)
        contents.change(link, dice, 500)
        link.save()
        for number in range(600):
            link.set(f"ballast:{number}", dice.randbytes(10_000))
        before, kept = link.info("persistence"), snapshots(server)
        wanted = digest(server)
        link.config_set("holdfast-snapshot-rate-limit", "4mb")
        link.bgsave()
        unfinished = server.directory / "snapshot.tmp"
        while not unfinished.exists() or unfinished.stat().st_size < 1 << 20:
            time.sleep(0.01)
        with open(unfinished, "r+b") as file:
            place = dice.randrange(1 << 12, 1 << 19)
            file.seek(place)
            byte = file.read(1)
            file.seek(place)
            file.write(bytes([byte[0] ^ (1 << dice.randrange(8))]))
        while (facts := link.info("persistence"))["rdb_bgsave_in_progress"]:
            time.sleep(0.01)
        expect(facts["rdb_last_bgsave_status"], "err", "the spoiled snapshot")
        expect("was read back and is not what was written" in str(facts["snapshot_last_error"]), True, str(facts))
        expect("ALARM: the snapshot failed" in server.log_path.read_text(errors="replace"), True, "an alarm in the log")
        expect(facts["log_purged_index"], before["log_purged_index"], "what the log has forgotten")
        expect((snapshots(server), unfinished.exists()), (kept, False), "the files")
        server.kill()
        server.start()
        expect(digest(server), wanted, "the data after a kill")
        link.save()
        expect(wait_for_save(link)["snapshot_last_error"], "", "the error once a snapshot was made")


def lossy(flavour, dice):
    """--accept-data-loss: a node alone goes on with what is before the damage, or with its snapshot; else it refuses."""
    for image in (None, "before", "behind"):
        with started(flavour, "--wal-segment-bytes", "1mb") as server:
            link = client(server)
            pipe = link.pipeline(transaction=False)
            for number in range(3000):
                pipe.set(f"key:{number}", dice.randbytes(1000))
                if number == 500 and image == "before":
                    pipe.save()
                if number % 100 == 0:
                    pipe.execute()
            pipe.execute()
            if image == "behind":
                link.save()
            server.kill()
            if image == "behind":
                _spoil_last_keys(server)
            else:
                _spoil_log(server, dice, whole=False)
            refuses(server, "is damaged at byte")
            left = _goes_on(server)
            # What is there is what was written up to some moment, or what the newest snapshot holds.
            expect(left, set(range(len(left))), "keys without a gap")
            expect(500 < len(left) <= 3000 if image != "behind" else len(left) == 3000, True, f"{len(left)} keys")
            expect(bool(list(server.directory.glob("wal/*.lost")) + list(server.directory.glob("wal.lost-*"))), True, "copies of what was given up")
            client(server).set("key:0", "new")
            client(server).save()
            server.kill()
            _spoil_log(server, dice, whole=True)
            refuses(server, "damaged at byte")
            expect(_goes_on(server), left, "keys from the snapshot alone")
            expect(client(server).get("key:0"), b"new", "a key of the snapshot")
            expect(bool(list(server.directory.glob("wal.lost-*/*.seg"))), True, "the log, put aside")
    _refused_to_lose(flavour, dice)
    _nothing_is_lost_to_other_mistakes(flavour, dice)
    _goes_on_from_an_older_snapshot(flavour, dice)


def _spoil_last_keys(server):
    """Damages the last batches before the snapshot. A start skips earlier segments."""
    for path in server.directory.glob("wal/*.seg"):
        path.write_bytes(path.read_bytes().replace(b"key:29", b"KEY:29"))


def _spoil_log(server, dice, whole):
    """Damages bytes in the middle of the log, or the heads of all of its files."""
    files = sorted(server.directory.glob("wal/*.seg"))
    if not whole:
        used = [path for path in files if path.read_bytes()[:5] == b"HFWAL"]
        files = [used[len(used) // 2]]
    for path in files:
        body = bytearray(path.read_bytes())
        for at in range(0, 1 << 13) if whole else range(1 << 19, (1 << 19) + 64):
            body[at] ^= 0x55
        path.write_bytes(body)


def _goes_on(server):
    """Starts once with --accept-data-loss and then without; the numbers of the keys that are there."""
    server.extra, extra = (*server.extra, "--accept-data-loss"), server.extra
    server.start()
    keys = {int(key.removeprefix(b"key:")) for key in client(server).scan_iter("key:*", count=1000)}
    client(server).set("after", "the loss")
    server.kill()
    server.extra = extra
    server.start()
    expect(client(server).getdel("after"), b"the loss", "a write after the loss")
    return keys


def _refused_to_lose(flavour, dice):
    """Without a snapshot a log that is gone whole leaves nothing: that is refused."""
    with started(flavour, "--wal-segment-bytes", "1mb") as server:
        client(server).mset({f"key:{number}": dice.randbytes(1000) for number in range(5000)})
        server.kill()
        _spoil_log(server, dice, whole=True)
        server.extra = (*server.extra, "--accept-data-loss")
        refuses(server, "damaged at byte")


def _nothing_is_lost_to_other_mistakes(flavour, dice):
    """Too few databases are no damage, and a port that is taken is no reason to give up more."""
    with started(flavour, "--wal-segment-bytes", "1mb") as server:
        client(server).set("far", "away")
        client(server).move("far", 9)
        client(server).save()
        for first in range(0, 3000, 100):
            client(server).mset({f"key:{number}": dice.randbytes(1000) for number in range(first, first + 100)})
        server.kill()
        extra = server.extra
        server.extra = (*extra, "--accept-data-loss", "--databases", "2")
        refuses(server, "raise `databases`")
        _spoil_log(server, dice, whole=False)
        server.extra = (*extra, "--accept-data-loss")
        with socket.create_server(("127.0.0.1", 0)) as taken:
            server.extra = (*server.extra, "--port", str(taken.getsockname()[1]))
            refuses(server, "cannot listen")
        server.extra = extra
        expect(len(_goes_on(server)) > 500, True, "what is before the damage")


def _goes_on_from_an_older_snapshot(flavour, dice):
    """The log and the newest snapshot are damaged: the next start must not take that one for the newest still."""
    with started(flavour, "--wal-segment-bytes", "1mb") as server:
        for first in (0, 1000):
            client(server).mset({f"key:{number}": dice.randbytes(1000) for number in range(first, first + 1000)})
            client(server).save()
        server.kill()
        _spoil_log(server, dice, whole=True)
        for path in server.directory.glob("wal/*.seg"):
            path.write_bytes(path.read_bytes().replace(b"key:15", b"KEY:15"))
        with open(max(server.directory.glob("snapshot-*.rdb")), "r+b") as newest:
            newest.seek(1 << 19)
            newest.write(bytes(64))
        expect(_goes_on(server), set(range(1000)), "the keys of the older snapshot")
        expect(len(list(server.directory.glob("snapshot-*.rdb.lost-*"))), 1, "the damaged one, kept beside")


def _crc64(body, table=[]):  # noqa: B006
    """The checksum at the end of payloads."""
    if not table:
        for byte in range(256):
            for _ in range(8):
                byte = byte >> 1 ^ (0x95AC9329AC4BC9B5 if byte & 1 else 0)
            table.append(byte)
    value = 0
    for byte in body:
        value = table[(value ^ byte) & 255] ^ value >> 8
    return value.to_bytes(8, "little")


def _mutated(payload, dice):
    """A payload with some bytes changed, put in, or taken out; mostly with a checksum that is right."""
    body = bytearray(payload[:-8])
    for _ in range(dice.choice((1, 1, 2, 4))):
        at = dice.randrange(len(body))
        kind = dice.randrange(5)
        if kind < 2:
            body[at] ^= 1 << dice.randrange(8)
        elif kind == 2:
            body[at] = dice.choice((0, 0x7F, 0x80, 0x81, 0xC3, 0xFF))
        elif kind == 3:
            body[at:at] = dice.randbytes(dice.randrange(1, 9))
        elif len(body) > 20:
            del body[at : at + dice.randrange(1, 9)]
    body[-2:] = payload[-10:-8]
    return bytes(body) + (_crc64(body) if dice.random() < 0.95 else payload[-8:])


def _use(link, key):
    """Reads and writes a value in the ways of its type: what was taken must work."""
    kind = link.type(key)
    ways = {
        b"string": [("GET", key), ("APPEND", key, "x"), ("BITCOUNT", key)],
        b"list": [("LRANGE", key, 0, -1), ("RPUSH", key, "x"), ("LINSERT", key, "BEFORE", "x", "y"), ("LPOP", key)],
        b"set": [("SMEMBERS", key), ("SADD", key, "x", 7), ("SPOP", key)],
        b"zset": [("ZRANGE", key, 0, -1, "WITHSCORES"), ("ZADD", key, 1.5, "x"), ("ZPOPMIN", key)],
        b"hash": [("HGETALL", key), ("HSET", key, "x", "y"), ("HPTTL", key, "FIELDS", 1, "x"), ("HDEL", key, "x")],
        b"stream": [("XRANGE", key, "-", "+"), ("XINFO", "STREAM", key, "FULL"), ("XADD", key, "*", "f", "v"), ("XTRIM", key, "MAXLEN", 1)],
        b"MBbloom--": [("BF.INFO", key), ("BF.EXISTS", key, "x"), ("BF.ADD", key, "x")],
        b"TSDB-TYPE": [("TS.INFO", key), ("TS.RANGE", key, "-", "+"), ("TS.ADD", key, "*", 1)],
    }
    for command in [*ways[kind], ("OBJECT", "ENCODING", key), ("DEBUG", "DIGEST-VALUE", key), ("DUMP", key)]:
        with contextlib.suppress(redis.ResponseError):
            link.execute_command(*command)


def forged(flavour, dice):
    """RESTORE of ten thousand mutated payloads: each is refused or works, and nothing else has changed."""
    with started(flavour) as server:
        link = client(server)
        contents.change(link, dice, 4000)
        for number in range(20):
            link.execute_command("BF.RESERVE", f"filter:{number}", 0.01, 100)
            link.execute_command("TS.ADD", f"series:{number}", 1000 + number, number)
            link.hset(f"hash:{number}", "goes", 1)
            link.execute_command("HPEXPIREAT", f"hash:{number}", 4_000_000_000_000, "FIELDS", 1, "goes")
            link.execute_command("SETBIT", f"text:{number}", 300, 1)
            link.execute_command("PFADD", f"hll:{number}", number)
        payloads = [payload for key in link.keys() if len(payload := link.dump(key)) < 3000]
        expect(_crc64(payloads[0][:-8]), payloads[0][-8:], "the checksum of a payload")
        before = digest(server)
        taken = 0
        for _ in range(_PAYLOADS):
            try:
                link.restore("forged", 0, _mutated(dice.choice(payloads), dice))
            except redis.ResponseError as error:
                expect(str(error).partition(": this version does not support ")[0] in _REFUSALS, True, f"{error} among the answers of RESTORE")
                continue
            taken += 1
            _use(link, "forged")
            link.delete("forged")
        expect(digest(server), before, "the other data")
        server.kill()
        server.start()
        expect(digest(server), before, "the data after a kill")
        print(f"      {_PAYLOADS} payloads, {taken} of them taken and used")


@contextlib.contextmanager
def _at_full_speed(server, keys):
    """redis-benchmark writes as fast as it can."""
    command = ["redis-benchmark", "-p", str(server.port), "-t", "set", "-n", "2000000000", "-r", str(keys), "-d", "100", "-P", "16", "-q"]
    generator = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        yield
    finally:
        generator.kill()
        generator.wait()


def endless(flavour, dice, minutes=1.0):
    """Writes at full speed for some minutes: the log's disk use stays under its bound, memory is flat."""
    options = ("--holdfast-snapshot-log-bytes", str(_LOG_BYTES), "--wal-segment-bytes", str(_SEGMENT_BYTES))
    with started(flavour, *options) as server:
        link = client(server)
        disk, memory = [], []
        with _at_full_speed(server, 200_000):
            time.sleep(min(15, 10 * minutes))
            end = time.monotonic() + 60 * minutes
            while time.monotonic() < end:
                facts = link.info()
                disk.append(facts["log_disk_bytes"])
                memory.append(facts["used_memory_rss"])
                time.sleep(0.5)
        facts = link.info()
        half = len(memory) // 2
        early, late = max(memory[:half]), max(memory[half:])
        print(
            f"      {facts['total_commands_processed']:,} commands, {facts['wal_written_bytes'] >> 20:,} MiB of log, "
            f"{facts['rdb_saves']} snapshots; log on disk at most {max(disk) >> 20} MiB, "
            f"resident at most {early >> 20} MiB in the first half and {late >> 20} MiB in the second"
        )
        # Two generations, what is written while a snapshot is taken, and segments that are prepared.
        expect(max(disk) <= 4 * _LOG_BYTES + 8 * _SEGMENT_BYTES, True, f"{max(disk)} bytes of log within the bound")
        expect(late <= 1.1 * early, True, "memory that is flat")
        expect(facts["rdb_last_bgsave_status"], "ok", "the last save")


_LARGE = 1_000_000


def _fill(link):
    """One value of each type that is large."""
    for start in range(0, _LARGE, 1000):
        pipe = link.pipeline(transaction=False)
        numbers = range(start, start + 1000)
        pipe.zadd("zset", {f"member-{n}": n for n in numbers})
        pipe.hset("hash", mapping={f"field-{n}": n for n in numbers})
        pipe.sadd("set", *(f"member-{n}" for n in numbers))
        pipe.rpush("list", *(f"element-{n}" for n in numbers))
        for n in numbers:
            pipe.xadd("stream", {"f": n}, id=f"{n + 1}-1")
        pipe.execute_command("TS.MADD", *(word for n in numbers for word in ("series", n + 1, n)))
        pipe.execute()
    link.execute_command("BF.RESERVE", "filter", 0.001, 5_000_000)


def large(flavour, dice):
    """Values of a million members, written while a snapshot walks: how long the longest turn is."""
    with started(flavour, "--holdfast-snapshot-log-bytes", "0") as server:
        link = client(server)
        link.execute_command("TS.CREATE", "series")
        _fill(link)
        quiet = _longest_turn(server, dice, snapshot=False)
        busy = _longest_turn(server, dice, snapshot=True)
        print(f"      longest turn {quiet} us without a snapshot, {busy} us while one walks")
        if busy > max(10_000, 1.5 * quiet):
            raise AssertionError(f"a turn took {busy} us")


def _longest_turn(server, dice, snapshot):
    """The server's own counter of its longest turn, under writes to all large values."""
    link, stop = client(server), threading.Event()
    link.config_resetstat()
    writer = threading.Thread(target=_write_large, args=(client(server), dice.random(), stop))
    writer.start()
    for _ in range(3):
        if snapshot:
            link.bgsave()
            wait_for_save(link)
        else:
            time.sleep(3)
    turn = link.info("stats")["longest_turn_usec"]
    stop.set()
    writer.join()
    return turn


def _write_large(link, _seed, stop):
    """Single writes to each of the large values."""
    number = 0
    while not stop.is_set():
        number += 1
        at = number * 7919 % _LARGE
        pipe = link.pipeline(transaction=False)
        pipe.zadd("zset", {f"member-{at}": number})
        pipe.hset("hash", f"field-{at}", number)
        pipe.sadd("set", f"new-{number % 1000}")
        pipe.srem("set", f"member-{at}")
        pipe.lset("list", at, number)
        pipe.xadd("stream", {"f": number})
        pipe.xdel("stream", f"{at + 1}-1")
        pipe.execute_command("TS.ADD", "series", _LARGE + int(time.time() * 1000), 1, "ON_DUPLICATE", "LAST")
        pipe.execute_command("BF.ADD", "filter", number)
        pipe.execute()


CHECKS = [spoiled, lossy, forged]
LONG = [endless, large]
