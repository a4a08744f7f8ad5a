"""`holdfast-doctor restore --into` against running nodes: every type, existing keys, logins, TLS and failures."""

import json
import os
import subprocess

from recovery import doctor
from servers import free_port
from servers.group import STABLE
from servers.polling import wait_for

from .scene import mark_time

EVERY_TYPE = [
    "SET string value",
    "SET session token EX 5000",
    "RPUSH list a b c",
    "SADD set a b 3",
    "ZADD zset 0.1 a -inf b",
    "HSET hash kept 1 expiring 2",
    "HEXPIRE hash 5000 FIELDS 1 expiring",
    "XADD stream 1-1 f v",
    "XADD stream 2-1 f w",
    "XGROUP CREATE stream group 0",
    "XREADGROUP GROUP group worker COUNT 1 STREAMS stream >",
    "PFADD visitors a b",
    "BF.ADD filter a",
    "JSON.SET document $ [1,2.0]",
    "JSON.ARRAPPEND document $ null",
    "TS.CREATE series",
    "TS.CREATE hourly",
    "TS.CREATERULE series hourly AGGREGATION sum 3600000",
    "TS.ADD series 1000 1.5",
]


def test_every_type_returns_as_it_was_in_its_database(scene, client):
    for line in EVERY_TYPE:
        client.execute_command(*line.split())
    client.set(b"\xff\r\n\x00", os.urandom(3 << 20))
    scene.connect(db=7).mset({f"key:{number}": number for number in range(2500)})
    digest, count = client.execute_command("DEBUG DIGEST"), client.dbsize() + 2500
    before = mark_time()
    client.flushall()
    assert scene.counts(before, "--dry-run") == {"restored": count}
    assert client.dbsize() == 0
    assert scene.counts(before) == {"restored": count}
    assert client.execute_command("DEBUG DIGEST") == digest
    assert scene.counts(before) == {"kept": count}
    assert "CHECK" not in scene.restore(before).stdout


def test_other_keys_and_later_writes_stay(scene, client):
    client.mset({"acct:1": 10, "acct:2": 20, "other": 1})
    before = mark_time()
    client.delete("acct:1", "other")
    client.mset({"acct:2": 21, "acct:3": 30})
    names = ["acct:1", "acct:2", "acct:3", "other"]
    assert "1 existing keys were kept" in scene.restore(before, "--pattern", "acct:*", status=1).stdout
    assert client.mget(names) == [b"10", b"21", b"30", None]
    assert scene.counts(before, "--pattern", "acct:*", "--replace", "--dry-run") == {"replaced": 2}
    assert client.get("acct:2") == b"21"
    assert scene.counts(before, "--pattern", "acct:*", "--replace") == {"replaced": 2}
    assert client.mget(names) == [b"10", b"20", b"30", None]
    assert "2 keys restored" in scene.restore(before, "--pattern", "acct:*", "--replace").stdout
    assert "no key of the restored state matches" in scene.restore(before, "--pattern", "acct", status=1).stderr


def test_before_flush_finds_the_last_flush_and_keeps_the_writes_of_its_batch(scene, client):
    assert "no such FLUSHALL" in scene.restore("now", "--before-flush", status=4).stderr
    client.pipeline(transaction=False).set("first", 1).flushall().execute()
    between = mark_time()
    client.set("second", 2)
    client.save()
    client.pipeline().set("third", 3).flushdb().set("later", 4).execute()
    scene.connect(db=1).pipeline().set("scratch", 1).flushdb().execute()
    client.save()
    assert scene.counts("now", "--before-flush", "--dry-run", url=f"{scene.url}/0") == {"restored": 2}
    assert scene.counts("now", "--before-flush", "--db", "0") == {"restored": 2}
    assert sorted(client.keys()) == [b"later", b"second", b"third"]
    assert scene.counts(between, "--before-flush") == {"restored": 1}
    assert client.get("first") == b"1"


def test_before_flush_does_not_look_past_a_gap(scene):
    client = scene.start("--wal-segment-bytes", "1mb")

    def write_past_the_log():
        for _ in range(4):
            client.set("padding", os.urandom(1 << 20))
            client.save()

    client.set("a", "old")
    client.flushall()
    write_past_the_log()
    client.set("a", "new")
    client.set("padding", os.urandom(3 << 20))
    client.flushall()
    write_past_the_log()
    index = json.loads(scene.restore("now", "--before-flush", "--pattern", "a", "--dry-run", "--json").stdout)["last_index"]
    wait_for(lambda: client.info()["history_segments"] >= 9, "the archiver")
    segments = sorted(scene.directory.glob("history/*/*.*-*.seg.zst"))
    with_flush = next(path for path in segments if int(path.name.split("-")[1][:20]) > index)
    wait_for(lambda: not (scene.directory / "wal" / f"{with_flush.name[:16]}.seg").exists(), "the purge")
    with_flush.unlink()
    assert "may be in the gap" in scene.restore("now", "--before-flush", status=4).stderr


def test_a_time_that_the_log_cannot_vouch_for_is_refused(scene, start_group):
    cluster = start_group(*STABLE)
    stopped, running = cluster.followers()
    running.redis_py().set("a", 1)
    history = ("history", stopped.directory, "a")
    wait_for(lambda: " SET " in doctor.run(*history, status=(0, 1, 4)).stdout, "the commit on the follower's disk")
    stopped.kill()
    running.redis_py().set("a", 2)
    moment, scene.url = mark_time(), f"redis://127.0.0.1:{running.port}"
    running.redis_py().set("a", 3)
    scene.directory = stopped.directory
    assert "may lack writes" in scene.restore(moment, "--replace", status=4).stderr
    scene.directory = running.directory
    assert "in the future" in scene.restore("2099-01-01 12:00Z", "--replace", status=2).stderr
    assert scene.counts(moment, "--replace", "--pattern", "a") == {"replaced": 1}
    assert running.redis_py().get("a") == "2"


def test_a_key_that_has_expired_since_replaces_nothing(scene, client):
    client.set("session", "old", px=200)
    wait_for(lambda: not client.exists("session"), "the expiry")
    client.set("session", "new")
    before = doctor.history(scene.directory, "session")[0]["time_ms"]
    assert scene.counts(before, "--replace") == {"expired": 1}
    assert client.get("session") == b"new"


def test_the_url_can_name_a_database(scene, client):
    client.set("zero", 0)
    scene.connect(db=1).set("one", 1)
    before = mark_time()
    client.flushall()
    assert scene.counts(before, url=f"{scene.url}/1", status=1) == {"restored": 1, "other_databases": 1}
    assert scene.counts(before, "--db", "0", url=f"{scene.url}/5") == {"restored": 1}
    assert scene.counts(before, "--db", "0", url=f"{scene.url}/99", status=1) == {"refused": 1}
    assert [scene.connect(db=db).keys() for db in (0, 1, 5)] == [[], [b"one"], [b"zero"]]


def test_passwords_come_from_the_url_a_file_or_the_environment(scene, files):
    scene.start("--requirepass", "p@ss/word")
    client = scene.connect(password="p@ss/word")
    client.execute_command("ACL SETUSER narrow on >secret ~a +restore")
    client.mset({"a": 1, "b": 2})
    before = mark_time()
    client.set("later", 3)
    assert "NOAUTH" in scene.restore(before, status=4).stderr
    wrong = scene.restore(before, url=scene.url.replace("//", "//:mistaken@"), status=4).stderr
    assert "WRONGPASS" in wrong
    assert "mistaken" not in wrong
    assert scene.counts(before, url=scene.url.replace("//", "//:p%40ss%2Fword@")) == {"kept": 2}
    assert scene.counts(before, REDISCLI_AUTH="p@ss/word") == {"kept": 2}
    client.flushall()
    file = files / "password"
    file.write_bytes(b"\xef\xbb\xbfsecret\r\n")
    assert "b (db 0): NOPERM" in scene.restore(before, "--user", "narrow", "--password-file", file, "--dry-run", status=1).stdout
    refused = scene.restore(before, "--user", "narrow", "--password-file", file, status=1).stdout
    assert "b (db 0): NOPERM" in refused
    assert client.keys() == [b"a"]


def test_tls_needs_a_trusted_server(scene, files):
    port = free_port(7835, 14)
    for name in ("db", "stranger"):
        command = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt"
        subprocess.run(command.split(), cwd=files, check=True, capture_output=True)
    cert, key = str(files / "db.crt"), str(files / "db.key")
    client = scene.start("--tls-port", str(port), "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert)
    client.set("a", 1)
    before, url, identity = mark_time(), f"rediss://127.0.0.1:{port}", ["--cert", cert, "--key", key]
    client.flushall()
    for options in (identity, [*identity, "--cacert", files / "stranger.crt"], ["--cacert", cert]):
        scene.restore(before, *options, url=url, status=4)
    assert "--cacert" in scene.restore(before, "--cacert", files / "absent", url=url, status=2).stderr
    assert scene.counts(before, "--cacert", cert, *identity, url=url) == {"restored": 1}
    client.config_set("tls-auth-clients", "no")
    assert scene.counts(before, "--cacert", cert, url=url) == {"kept": 1}


def test_a_full_server_stops_the_restore_and_a_second_run_completes_it(scene, client):
    client.mset({f"key:{number}": number for number in range(3000)})
    before = mark_time()
    client.flushall()
    client.config_set("maxmemory", 1)
    assert "STOPPED before the last key: OOM" in scene.restore(before, "--dry-run", status=4).stdout
    assert "STOPPED before the last key: OOM" in scene.restore(before, status=4).stdout
    client.config_set("maxmemory", 0)
    assert scene.counts(before) == {"restored": 3000}
