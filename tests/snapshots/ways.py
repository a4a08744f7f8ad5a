"""The ways out and in of `__main__.py`: exports that redis-server loads, imports into a node that serves, the archive."""

import json
import os
import subprocess
import time

import contents
import redis
from checks import client, digest, expect, kept, started
from servers import Server, doctor_program, flavour_of
from servers.wire import Wire, encode

FILES = ("--holdfast-files-dir", "files")


def wait(link):
    """Waits until nothing is exported or imported any more; what INFO says then."""
    while (facts := link.info("persistence"))["transfer_in_progress"]:
        time.sleep(0.01)
    return facts


def _line(server, name):
    """A line of INFO as it stands, which redis-py would take apart."""
    link = Wire(server.port)
    text = link.command("INFO", "persistence")
    link.close()
    return next(line for line in text.decode().splitlines() if line.startswith(f"{name}:"))


def only_here(link):
    """Keys that stock Redis 7.0 cannot hold: two filters, a series, a hash with a deadline of a field."""
    link.execute_command("BF.ADD", "only:filter", "item")
    link.execute_command("BF.ADD", "only:filter:2", "item")
    link.execute_command("TS.ADD", "only:series", 1000, 1.5)
    link.hset("only:hash", mapping={"stays": 1, "goes": 2})
    link.execute_command("HPEXPIREAT", "only:hash", 4_000_000_000_000, "FIELDS", 1, "goes")


def _stock(wanted):
    """What of these contents stock Redis holds."""
    return {place: value for place, value in wanted.items() if not place[1].startswith((b"only:filter", b"only:series"))}


def _redis(directory, *extra):
    """A redis-server on this data directory."""
    return Server(flavour_of("redis-server"), mode="volatile", extra=extra, directory=directory).start()


def _loads(path, scratch, wanted):
    """redis-server loads what was exported, and holds these contents."""
    scratch.mkdir()
    extra = ()
    if path.is_dir():
        subprocess.run(["redis-check-aof", path / "appendonly.aof.manifest"], check=True, capture_output=True)
        os.rename(path, scratch / "appendonlydir")
        extra = ("--appendonly", "yes")
    else:
        subprocess.run(["redis-check-rdb", path], check=True, capture_output=True)
        os.rename(path, scratch / "dump.rdb")
    other = _redis(scratch, *extra)
    try:
        contents.compare(contents.read(client(other)), wanted)
        return client(other).function_list()
    finally:
        other.kill()


def exported(flavour, dice):
    """What HOLDFAST EXPORT and --export write, redis-server loads; what it cannot hold is named and counted."""
    with started(flavour, *FILES) as server:
        link = client(server)
        files = server.directory / "files"
        files.mkdir()
        contents.change(link, dice, 4000)
        contents.large(link, 2000)
        link.function_load("#!lua name=lib\nredis.register_function('one', function() return 1 end)")
        only_here(link)
        wanted = _stock(contents.read(link))
        for name in ("out.rdb", "out"):
            link.execute_command("HOLDFAST", "EXPORT", name, "ALLOWLOSS")
            facts = wait(link)
            expect(facts["export_last_status"], "ok", str(facts))
            expect(facts["export_last_keys"], len(wanted), "keys exported")
            losses = _line(server, "export_last_losses")
            for words in ("Bloom filters=2 only:filter", "time series=1 only:series", "deadlines of hash fields=1 only:hash"):
                expect(words in losses, True, f"{words!r} among {losses!r}")
            expect(facts["snapshot_beyond_stock_redis_count"], 4, "keys named beside the snapshot")
            expect(bool(_loads(files / name, files / f"{name}.redis", wanted)), True, "the library was loaded")
        _refusals(link, files)
        link.execute_command("HOLDFAST", "EXPORT", "all.rdb", "TARGET", "8")
        facts = wait(link)
        expect(facts["export_last_losses_count"], 0, "losses for Redis 8")
        before = digest(server)
        server.kill()
        _offline(server, wanted, before)


def _refusals(link, files):
    """Paths that lead out of the directory, targets and names that are taken."""
    for name in ("../out.rdb", "/tmp/out.rdb", "a/../../out.rdb", "."):
        _fails(link, "the path must be relative", "EXPORT", name)
    os.symlink("/tmp", files / "way-out")
    _fails(link, "the path must be relative", "EXPORT", "way-out/out.rdb")
    _fails(link, "TARGET must be", "EXPORT", "x.rdb", "TARGET", "6.2")
    (files / "taken.rdb").write_bytes(b"x")
    link.execute_command("HOLDFAST", "EXPORT", "taken.rdb")
    facts = wait(link)
    expect(facts["export_last_status"], "err", "the export to a name that is taken")
    expect((files / "taken.rdb").read_bytes(), b"x", "the file that was there")


def _fails(link, words, *command):
    try:
        link.execute_command("HOLDFAST", *command)
    except redis.ResponseError as error:
        expect(words in str(error), True, f"{words!r} in {error}")
        return
    raise AssertionError(f"{command} was not refused")


def _offline(server, wanted, before):
    """--export, without serving."""
    path = server.directory / "offline.rdb"
    command = [server.flavour.binary, "--dir", str(server.directory), "--export", str(path), "--allow-loss", "--save", ""]
    subprocess.run(command, check=True, capture_output=True, timeout=120)
    again = subprocess.run(command, check=False, capture_output=True, timeout=120)
    expect(again.returncode, 1, "the status of an export to a name that is taken")
    _loads(path, server.directory / "offline.redis", wanted)
    server.start()
    expect(digest(server), before, "the data after an export offline")


def brought(flavour, dice):
    """Data of redis-server, in each layout, into a node that serves meanwhile."""
    redis_flavour = flavour_of("redis-server")
    layouts = {"rdb": ("--appendonly", "no"), "aof": ("--appendonly", "yes", "--aof-use-rdb-preamble", "no")}
    for name, extra in layouts.items():
        with Server(redis_flavour, mode="volatile", extra=extra) as source, started(flavour, *FILES) as server:
            origin, link = client(source), client(server)
            contents.change(origin, dice, 4000)
            contents.large(origin, 2000)
            origin.function_load("#!lua name=lib\nredis.register_function('one', function() return 1 end)")
            wanted = kept(source, name)
            os.rename(source.directory, server.directory / "files")
            link.set("large:hash", "was here before")
            _fails(link, "the keyspace is not empty", "IMPORT", "dump.rdb")
            _into(link, name, wanted)
            before = digest(server)
            expect(link.fcall("one", 0), 1, "a function that came along")
            server.kill()
            server.start()
            expect(digest(server), before, "the data after a kill")
            os.rename(server.directory / "files", source.directory)


def _into(link, name, wanted):
    """Imports in place of what is there, and after FLUSHALL."""
    path = "dump.rdb" if name == "rdb" else "appendonlydir"
    if name == "rdb":
        link.set("mine", "stays")
        link.execute_command("HOLDFAST", "IMPORT", path, "REPLACE")
        facts = wait(link)
        expect(facts["import_last_status"], "ok", str(facts))
        expect(facts["import_last_keys"], len(wanted), "keys imported")
        expect(link.getdel("mine"), b"stays", "a key of another name")
    else:
        link.execute_command("HOLDFAST", "IMPORT", path, "REPLACE")
        expect(wait(link)["import_last_status"], "err", "commands on top of other data")
        link.set("mine", "stays")
        link.execute_command("HOLDFAST", "IMPORT", "no-such.aof", "FLUSH")
        expect(wait(link)["import_last_status"], "err", "a file that is not there")
        expect(link.get("mine"), b"stays", "the data that were to make room for it")
        link.execute_command("HOLDFAST", "IMPORT", path, "FLUSH")
        facts = wait(link)
        expect(facts["import_last_status"], "ok", str(facts))
        expect(facts["import_last_commands"] > 0, True, "commands imported")
    contents.compare(contents.read(link), wanted)


def renewed(flavour, _dice):
    """Keys whose deadline had come when the file is read, and was put off by a later command, are there; others are not."""
    past, future = int(time.time() * 1000) - 60_000, int(time.time() * 1000) + 3_600_000
    commands = [
        ("SET", "session", "alice", "PXAT", past),
        ("SET", "gone", "bob", "PXAT", past),
        ("HSET", "user", "name", "carol"),
        ("PEXPIREAT", "user", past),
        ("PEXPIREAT", "session", future),
        ("PERSIST", "user"),
        ("SETEX", "relative", 3600, "dave"),
        ("XADD", "events", "*", "name", "erin"),
        # Before Redis 5 it was the script that was logged, also where it failed after a write.
        ("EVAL", "redis.call('SET', KEYS[1], ARGV[1]) redis.call('INCR', KEYS[1])", 1, "scripted", "frank"),
    ]
    with started(flavour, *FILES) as server:
        (server.directory / "files").mkdir(exist_ok=True)
        packed = b"".join(client(server).connection_pool.make_connection().pack_command(*words)[0] for words in commands)
        (server.directory / "files" / "renewed.aof").write_bytes(packed)
        link = client(server)
        link.execute_command("HOLDFAST", "IMPORT", "renewed.aof", "FLUSH")
        expect(wait(link)["import_last_status"], "ok", "the import")
        there = {name for name in (b"session", b"gone", b"user", b"relative") if link.exists(name)}
        expect(there, {b"session", b"user", b"relative"}, "keys with a deadline that counts")
        ((event, _),) = link.xrange("events")
        expect(link.get("scripted"), b"frank", "what a script had written")
        expect(int(event.split(b"-")[0]) > past, True, "an id that is the time")


def rewritten(flavour, _dice):
    """BGREWRITEAOF and BGSAVE are one thing here and two to clients: each answers as Redis does while the other is under way."""
    with started(flavour, "--holdfast-snapshot-rate-limit", "4mb") as server:
        link = client(server)
        for part in range(20):
            link.mset({f"{part}:{number}": "x" * 100 for number in range(5000)})
        wire = Wire(server.port)
        for command, wanted in (
            ("BGREWRITEAOF", "Background append only file rewriting started"),
            ("BGREWRITEAOF", "ERR Background append only file rewriting already in progress"),
            ("BGSAVE", "ERR Another child process is active"),
            ("BGSAVE SCHEDULE", "Background saving scheduled"),
        ):
            wire.link.sendall(encode(*command.split()))
            expect(wanted in wire.line().decode(), True, f"the answer to {command}")
        facts = link.info("persistence")
        expect((facts["aof_rewrite_in_progress"], facts["rdb_bgsave_in_progress"]), (1, 0), "what is said to go on")


def archived(flavour, dice):
    """Files that the log lets go of are kept, packed, with names that follow one another."""
    small = ("--wal-segment-bytes", "1mb", "--holdfast-snapshot-generations", "1")
    with started(flavour, *small, "--log-archive-dir", "archive") as server:
        link = client(server)
        for _ in range(6):
            for number in range(200):
                link.set(f"key:{number}", dice.randbytes(8000))
            link.save()
        while (facts := link.info("persistence"))["log_archive_waiting_segments"]:
            time.sleep(0.01)
        expect(str(facts["log_archive_last_error"]), "", "the last error of the archive")
        before = digest(server)
        server.kill()
        (directory,) = (server.directory / "archive").iterdir()
        names = sorted(path.name for path in directory.glob("*.seg.zst"))
        if len(names) < 5:
            raise AssertionError(f"only {names} were kept")
        numbers = [int(name.split(".")[0], 16) for name in names]
        expect(numbers, list(range(1, len(names) + 1)), "the numbers of the files")
        ranges = [tuple(map(int, name.split(".")[1].split("-"))) for name in names if name.count(".") == 3]
        for (_, last), (first, _) in zip(ranges, ranges[1:], strict=False):
            expect(first, last + 1, "the first index of a file behind another")
        server.start()
        expect(digest(server), before, "the data after a kill")


def _state(server, link):
    """The digest of all data, and the index of the log that it belongs to."""
    while True:
        before, data, after = link.info("raft"), digest(server), link.info("raft")
        indexes = {facts[name] for facts in (before, after) for name in ("raft_applied_index", "raft_last_log_index")}
        if len(indexes) == 1:
            return indexes.pop(), data.decode()


def restored(flavour, dice):
    """holdfast-doctor rebuilds the state as of each of 100 indexes, from snapshots, the archive and the log."""
    doctor = doctor_program()
    small = ("--wal-segment-bytes", "1mb", "--holdfast-snapshot-generations", "3")
    with started(flavour, *small, "--log-archive-dir", "archive") as server:
        link = client(server)
        states = {}
        for number in range(100):
            contents.change(link, dice, dice.randrange(1, 60))
            if number % 9 == 0:
                link.delete("only:series")
                only_here(link)
                link.execute_command("ACL", "SETUSER", f"user:{number}", "on", "+get", "~text:*")
                link.set("ballast", dice.randbytes(900_000))
                link.save()
            index, data = _state(server, link)
            states[index] = data
        server.kill()
        archive = server.directory / "archive"
        if len(list(archive.glob("*/*.seg.zst"))) < 4:
            raise AssertionError("hardly anything was archived")
        for index, wanted in states.items():
            command = [doctor, "restore", server.directory, "--archive", archive, "--to-index", str(index), "--json"]
            report = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)
            expect((report["digest"], report["last_index"]), (wanted, index), "the state of the past")
        # The newest one by itself, taken in by a new node.
        output = server.directory / "restored.rdb"
        subprocess.run([doctor, "restore", server.directory, "--output", output], check=True, capture_output=True)
        with started(flavour, "--import", str(output)) as other:
            expect(digest(other).decode(), wanted, "what a new node has taken in")


def skipped(flavour, _):
    """What belongs to a module that is not here ends an import, or is left out where that is wished."""
    module_id = 0
    for letter in "MBbloomCF":
        module_id = module_id << 6 | "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_".index(letter)
    document = b"\x07\x03doc\x81" + (module_id << 10 | 3).to_bytes(8, "big") + b"\x05\x02{}\x00"
    with started(flavour, *FILES) as server:
        link, files = client(server), server.directory / "files"
        files.mkdir(exist_ok=True)
        (files / "stack.rdb").write_bytes(b"REDIS0010" + document + b"\x00\x05plain\x01v" + b"\xff" + bytes(8))
        link.execute_command("HOLDFAST", "IMPORT", "stack.rdb")
        facts = wait(link)
        expect("a cuckoo filter" in str(facts.get("import_last_error")), True, str(facts))
        link.flushall()
        link.config_set("holdfast-import-skips-modules", "yes")
        link.execute_command("HOLDFAST", "IMPORT", "stack.rdb")
        facts = wait(link)
        expect((facts["import_last_status"], facts["import_last_skipped"], facts["import_last_keys"]), ("ok", 1, 1), str(facts))
        expect(link.keys(), [b"plain"], "keys that are left")
        # What Redis 8.6 saves for modules beside a key: one class of its own, with one number.
        (files / "beside.rdb").write_bytes(b"REDIS0013" + b"\xf3\x01\x09\xf5\xc4\x28\x02\x07\x00" + b"\x00\x06marked\x01v\xff" + bytes(8))
        link.execute_command("HOLDFAST", "IMPORT", "beside.rdb", "REPLACE")
        facts = wait(link)
        expect((facts["import_last_status"], facts["import_last_skipped"]), ("ok", 1), str(facts))
        expect(link.get("marked"), b"v", "its value")
        link.config_set("holdfast-import-skips-modules", "no")
        link.execute_command("HOLDFAST", "IMPORT", "beside.rdb", "REPLACE")
        facts = wait(link)
        expect("KEY_META" in str(facts.get("import_last_error")), True, str(facts))


CHECKS = [renewed, rewritten, exported, brought, skipped, archived, restored]
