"""What a restore tells: the chosen moment, the keys that are not right, evictions, and dry runs."""

import json
import os
import pathlib
import subprocess
from datetime import datetime

from case import Case, reasons, run_lines
from servers.group import Group
from servers.polling import wait_for


class Reports(Case):
    def test_kept_keys_that_differ_are_named_with_a_command_that_works(self):
        client, odd = self.start(), b"-it's $(odd)\n\xff\\x41"
        client.mset({odd: 100, "same": 1, "ttl": 1})
        run_lines(client, "FLUSHALL", "SET same 1", "SET ttl 1 EX 5000")
        client.incrby(odd, 5)
        named = self.predicted("--before-flush", status=1)["into"]["named"]["keys"]
        first, second = sorted(named, key=lambda key: key["key"])
        self.assertEqual((second["key"], second["reason"]), ("ttl", "kept-differs"))
        path = f"{self.doctor_binary.parent}:{os.environ['PATH']}"
        shown = subprocess.run(["bash", "-c", first["history"]], check=True, capture_output=True, text=True, env={"PATH": path})
        self.assertEqual([line.split()[4] for line in shown.stdout.splitlines()], ["MSET", "FLUSHALL", "INCRBY"])
        replaced = reasons(self.predicted("--before-flush", "--replace"))
        self.assertEqual(replaced, {first["key"]: "replaced", "ttl": "replaced"})

    def test_a_key_that_is_overwritten_without_being_read_is_named(self):
        client = self.start()
        run_lines(client, "ACL SETUSER blind on nopass ~* +restore", "SET a 100", "FLUSHALL", "INCR a")
        self.assertEqual(reasons(self.predicted("--before-flush", "--replace", "--user", "blind")), {"a": "written-unread"})
        self.assertEqual(client.get("a"), b"100")

    def test_a_long_list_goes_to_a_file(self):
        client, names = self.start(), [f"acct:{number:04}" for number in range(1500)]
        client.pipeline().mset(dict.fromkeys(names, 100)).flushall().mset(dict.fromkeys(names, 5)).execute()
        text = self.doctor("now", "--before-flush", status=1, TMPDIR=str(self.folder())).stdout
        self.assertEqual(text.count("run: "), 20)
        file = pathlib.Path(text.split("all 1500 are listed in ")[1].strip())
        self.assertEqual(sorted(json.loads(line)["key"] for line in file.read_text().splitlines()), names)
        self.assertIn("exists", self.doctor("now", "--before-flush", "--keys-file", file, status=4).stderr)

    def test_the_moment_has_both_times_and_its_neighbors(self):
        client = self.start()
        run_lines(client, "SET balance 1", "SET balance 100", "SAVE")
        good = self.moment()
        run_lines(client, "SET balance -999", "SET balance 2")
        moment = json.loads(self.doctor(good, "--json", TZ="IST-5:30").stdout)["moment"]
        for name, ending in {"utc": "Z", "local": "+05:30"}.items():
            self.assertTrue(moment[name].endswith(ending), moment)
            self.assertEqual(round(datetime.fromisoformat(moment[name]).timestamp() * 1000), int(good))
        self.assertRegex(moment["last_change_before"], "SET balance 100$")
        self.assertRegex(moment["first_change_after"], "SET balance -999$")

    def test_a_future_time_gets_a_warning_where_it_is_not_refused(self):
        run_lines(self.start(), "SET a 1", "FLUSHALL")
        for options in ([], ["--output", self.folder() / "a.rdb"], ["--before-flush", "--into", self.url]):
            done = self.run_doctor("restore", self.directory, "--to-time", "2099-01-01 12:00", *options)
            self.assertRegex(done.stdout.splitlines()[-1], "^WARNING: 2099.* is in the future")

    def test_a_dry_run_predicts_the_keys_losses_and_errors_of_a_file(self):
        run_lines(self.start(), "SET other 1", "HSET hash f 1", "HEXPIRE hash 5000 FIELDS 1 f")
        file = self.folder() / "old.rdb"
        words = ["restore", self.directory, "--pattern", "h*", "--to", "rdb9", "--output", file, "--json"]
        dry = json.loads(self.run_doctor(*words, "--dry-run", status=1).stdout)
        self.assertEqual(list(file.parent.iterdir()), [])
        real = json.loads(self.run_doctor(*words, status=1).stdout)
        self.assertEqual((dry["keys"], dry["losses"]), (1, real["losses"]))
        self.assertIn("exists", self.run_doctor(*words, "--dry-run", status=4).stderr)

    def test_live_keys_are_evicted_only_on_request(self):
        cluster = self.enterContext(Group(self.binary, options=("--maxmemory-policy", "allkeys-lru")))
        follower, leader = cluster.followers()[0], cluster.leader()
        self.url, self.directory = f"redis://127.0.0.1:{follower.port}", leader.directory
        client = leader.redis_py()
        for number in range(500):
            client.set(f"old:{number}", os.urandom(20_000))
        client.execute_command("FLUSHALL", "SYNC")
        client.mset({f"live:{number}": number for number in range(1000)})
        client.connection_pool.disconnect()
        info = client.info()
        client.config_set("maxmemory", info["used_memory"] - info["mem_not_counted_for_evict"] + (3 << 20))
        wait_for(lambda: follower.redis_py().info()["maxmemory"], "the limit at the follower")
        self.assertIn("would evict keys", self.predicted("--before-flush", status=4)["into"]["stopped"])
        self.assertEqual(client.dbsize(), 1000)
        self.assertEqual(self.predicted("--before-flush", "--pattern", "old:?")["into"]["restored"], 10)
        self.assertIn("would evict keys", self.doctor("now", "--before-flush", "--allow-eviction", "--dry-run").stdout)
        self.assertIn("keys were EVICTED", self.doctor("now", "--before-flush", "--allow-eviction").stdout)
