"""`holdfast-doctor restore --into` against running nodes: every type, existing keys, logins, TLS and failures.

    python3 tests/undo [--server PATH]

Needs redis-py and openssl.
"""

import argparse
import json
import os
import pathlib
import subprocess
import sys
import time
import unittest

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(1, str(TESTS))

from case import Case
from flushes import Flushes
from large_keys import LargeKeys
from reports import Reports
from results import Results
from selections import Selections
from servers import doctor_program, free_port, target_directory
from servers.group import Group
from servers.polling import wait_for

__all__ = ["Flushes", "LargeKeys", "Reports", "Results", "Selections", "Undo"]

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


class Undo(Case):
    def test_every_type_returns_as_it_was_in_its_database(self):
        client = self.start("--enable-debug-command", "yes")
        for line in EVERY_TYPE:
            client.execute_command(*line.split())
        client.set(b"\xff\r\n\x00", os.urandom(3 << 20))
        self.connect(db=7).mset({f"key:{number}": number for number in range(2500)})
        digest, count = client.execute_command("DEBUG DIGEST"), client.dbsize() + 2500
        before = self.moment()
        client.flushall()
        self.assertEqual(self.counts(before, "--dry-run"), {"restored": count})
        self.assertEqual(client.dbsize(), 0)
        self.assertEqual(self.counts(before), {"restored": count})
        self.assertEqual(client.execute_command("DEBUG DIGEST"), digest)
        self.assertEqual(self.counts(before), {"kept": count})
        self.assertNotIn("CHECK", self.doctor(before).stdout)

    def test_other_keys_and_later_writes_stay(self):
        client = self.start()
        client.mset({"acct:1": 10, "acct:2": 20, "other": 1})
        before = self.moment()
        client.delete("acct:1", "other")
        client.mset({"acct:2": 21, "acct:3": 30})
        names = ["acct:1", "acct:2", "acct:3", "other"]
        self.assertIn("1 existing keys were kept", self.doctor(before, "--pattern", "acct:*").stdout)
        self.assertEqual(client.mget(names), [b"10", b"21", b"30", None])
        self.assertEqual(self.counts(before, "--pattern", "acct:*", "--replace", "--dry-run"), {"replaced": 2})
        self.assertEqual(client.get("acct:2"), b"21")
        self.assertEqual(self.counts(before, "--pattern", "acct:*", "--replace"), {"replaced": 2})
        self.assertEqual(client.mget(names), [b"10", b"20", b"30", None])
        self.assertIn("2 keys restored", self.doctor(before, "--pattern", "acct:*", "--replace").stdout)
        self.assertIn("no key of the restored state matches", self.doctor(before, "--pattern", "acct").stdout)

    def test_before_flush_finds_the_last_flush_and_keeps_the_writes_of_its_batch(self):
        client = self.start()
        self.assertIn("no such FLUSHALL", self.doctor("now", "--before-flush", status=4).stderr)
        client.pipeline(transaction=False).set("first", 1).flushall().execute()
        between = self.moment()
        client.set("second", 2)
        client.save()
        client.pipeline().set("third", 3).flushdb().set("later", 4).execute()
        self.connect(db=1).pipeline().set("scratch", 1).flushdb().execute()
        client.save()
        self.assertEqual(self.counts("now", "--before-flush", "--dry-run", url=f"{self.url}/0"), {"restored": 2})
        self.assertEqual(self.counts("now", "--before-flush", "--db", "0"), {"restored": 2})
        self.assertEqual(sorted(client.keys()), [b"later", b"second", b"third"])
        self.assertEqual(self.counts(between, "--before-flush"), {"restored": 1})
        self.assertEqual(client.get("first"), b"1")

    def test_before_flush_does_not_look_past_a_gap(self):
        client = self.start("--wal-segment-bytes", "1mb")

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
        index = json.loads(self.doctor("now", "--before-flush", "--pattern", "a", "--dry-run", "--json").stdout)["last_index"]
        wait_for(lambda: client.info()["history_segments"] >= 9, "the archiver")
        segments = sorted(self.directory.glob("history/*/*.*-*.seg.zst"))
        with_flush = next(path for path in segments if int(path.name.split("-")[1][:20]) > index)
        wait_for(lambda: not (self.directory / "wal" / f"{with_flush.name[:16]}.seg").exists(), "the purge")
        with_flush.unlink()
        self.assertIn("may be in the gap", self.doctor("now", "--before-flush", status=4).stderr)

    def test_a_time_that_the_log_cannot_vouch_for_is_refused(self):
        with Group(OPTIONS.server) as cluster:
            stopped, running = cluster.followers()
            running.redis_py().set("a", 1)
            history = ("history", stopped.directory, "a")
            wait_for(lambda: " SET " in self.run_doctor(*history, status=(0, 1, 4)).stdout, "the commit on the follower's disk")
            stopped.kill()
            running.redis_py().set("a", 2)
            moment, self.url = self.moment(), f"redis://127.0.0.1:{running.port}"
            running.redis_py().set("a", 3)
            self.directory = stopped.directory
            self.assertIn("may lack writes", self.doctor(moment, "--replace", status=4).stderr)
            self.directory = running.directory
            self.assertIn("in the future", self.doctor("2099-01-01 12:00", "--replace", status=2).stderr)
            self.assertEqual(self.counts(moment, "--replace", "--pattern", "a"), {"replaced": 1})
            self.assertEqual(running.redis_py().get("a"), "2")

    def test_a_key_that_has_expired_since_replaces_nothing(self):
        client = self.start()
        client.set("session", "old", px=1500)
        before = self.moment()
        client.set("session", "new")
        time.sleep(1.5)
        self.assertEqual(self.counts(before, "--replace"), {"expired": 1})
        self.assertEqual(client.get("session"), b"new")

    def test_the_url_can_name_a_database(self):
        client = self.start()
        client.set("zero", 0)
        self.connect(db=1).set("one", 1)
        before = self.moment()
        client.flushall()
        self.assertEqual(self.counts(before, url=f"{self.url}/1"), {"restored": 1, "other_databases": 1})
        self.assertEqual(self.counts(before, "--db", "0", url=f"{self.url}/5"), {"restored": 1})
        self.assertEqual(self.counts(before, "--db", "0", url=f"{self.url}/99", status=1), {"refused": 1})
        self.assertEqual([self.connect(db=db).keys() for db in (0, 1, 5)], [[], [b"one"], [b"zero"]])

    def test_passwords_come_from_the_url_a_file_or_the_environment(self):
        self.start("--requirepass", "p@ss/word")
        client = self.connect(password="p@ss/word")
        client.execute_command("ACL SETUSER narrow on >secret ~a +restore")
        client.mset({"a": 1, "b": 2})
        before = self.moment()
        self.assertIn("NOAUTH", self.doctor(before, status=4).stderr)
        wrong = self.doctor(before, url=self.url.replace("//", "//:mistaken@"), status=4).stderr
        self.assertIn("WRONGPASS", wrong)
        self.assertNotIn("mistaken", wrong)
        self.assertEqual(self.counts(before, url=self.url.replace("//", "//:p%40ss%2Fword@")), {"kept": 2})
        self.assertEqual(self.counts(before, REDISCLI_AUTH="p@ss/word"), {"kept": 2})
        client.flushall()
        file = self.folder() / "password"
        file.write_bytes(b"\xef\xbb\xbfsecret\r\n")
        self.assertIn("b (db 0): NOPERM", self.doctor(before, "--user", "narrow", "--password-file", file, "--dry-run", status=1).stdout)
        refused = self.doctor(before, "--user", "narrow", "--password-file", file, status=1).stdout
        self.assertIn("b (db 0): NOPERM", refused)
        self.assertEqual(client.keys(), [b"a"])

    def test_tls_needs_a_trusted_server(self):
        folder, port = self.folder(), free_port(7835, 14)
        for name in ("db", "stranger"):
            command = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt"
            subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        cert, key = str(folder / "db.crt"), str(folder / "db.key")
        client = self.start("--tls-port", str(port), "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert)
        client.set("a", 1)
        before, url, identity = self.moment(), f"rediss://127.0.0.1:{port}", ["--cert", cert, "--key", key]
        client.flushall()
        for options in (identity, [*identity, "--cacert", folder / "stranger.crt"], ["--cacert", cert]):
            self.doctor(before, *options, url=url, status=4)
        self.assertIn("--cacert", self.doctor(before, "--cacert", folder / "absent", url=url, status=2).stderr)
        self.assertEqual(self.counts(before, "--cacert", cert, *identity, url=url), {"restored": 1})
        client.config_set("tls-auth-clients", "no")
        self.assertEqual(self.counts(before, "--cacert", cert, url=url), {"kept": 1})

    def test_a_full_server_stops_the_restore_and_a_second_run_completes_it(self):
        client = self.start()
        client.mset({f"key:{number}": number for number in range(3000)})
        before = self.moment()
        client.flushall()
        client.config_set("maxmemory", 1)
        self.assertIn("STOPPED before the last key: OOM", self.doctor(before, "--dry-run", status=4).stdout)
        self.assertIn("STOPPED before the last key: OOM", self.doctor(before, status=4).stdout)
        client.config_set("maxmemory", 0)
        self.assertEqual(self.counts(before), {"restored": 3000})


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    OPTIONS, rest = parser.parse_known_args()
    Case.binary, Case.doctor_binary = OPTIONS.server, doctor_program()
    unittest.main(argv=[sys.argv[0], *rest])
