"""Keys that are restored in pieces, and replays of a log that has pieces."""

import json

from case import Case, reasons, run_lines

NAMES = ["hash", "list", "set", "stream", "zset"]
FILL = """for i = 1, ARGV[1] do
    local v = ''
    for j = 1, 20 do v = v .. redis.sha1hex(i * 20 + j) end
    redis.call('rpush', 'list', v) redis.call('sadd', 'set', v) redis.call('hset', 'hash', i, v)
    redis.call('zadd', 'zset', i / 7, v) redis.call('xadd', 'stream', i, 'f', v)
end"""


def digests(client):
    return client.execute_command("DEBUG", "DIGEST-VALUE", *NAMES)


class LargeKeys(Case):
    def filled(self, count=700):
        """A node with a key of each type, whose elements have 800 bytes."""
        client = self.start("--proto-max-bulk-len", "1mb", "--enable-debug-command", "yes")
        client.eval(FILL, 0, count)
        run_lines(client, "HEXPIRE hash 5000 FIELDS 1 7", "EXPIRE set 5000", "XGROUP CREATE stream group 0")
        run_lines(client, "XREADGROUP GROUP group worker COUNT 9 STREAMS stream >", "SAVE")
        return client

    def test_a_user_with_only_restore_brings_back_every_type(self):
        client = self.filled(1500)
        before = digests(client)
        run_lines(client, "ACL SETUSER blind on nopass ~* +restore", "FLUSHALL")
        self.assertEqual(self.predicted("--before-flush", "--user", "blind")["into"]["restored"], 5)
        self.assertEqual(digests(client), before)
        self.assertGreater(client.ttl("set"), 0)
        self.assertEqual(self.run_doctor("history", self.directory, "hash").stdout.count("RESTORE"), 1)

    def test_existing_keys_are_compared_without_dump(self):
        client = self.filled()
        before, moment = digests(client), self.moment()
        self.assertEqual(self.counts(moment), {"kept": 5})
        run_lines(client, "LSET list 699 x", "SPOP set", "SADD set x", "HPERSIST hash FIELDS 1 7", "ZPOPMAX zset", "ZADD zset 1 x")
        run_lines(client, "XACK stream group 1", "XCLAIM stream group worker 0 20 FORCE")
        self.assertEqual(reasons(self.predicted("--to-time", moment)), dict.fromkeys(NAMES, "kept-differs"))
        self.assertEqual(reasons(self.predicted("--to-time", moment, "--replace")), dict.fromkeys(NAMES, "replaced"))
        self.assertEqual(digests(client), before)
        self.assertNotIn("cmdstat_dump", client.info("commandstats"))

    def test_a_key_is_replaced_only_if_both_values_fit(self):
        client = self.filled(3000)
        moment, memory = self.moment(), client.info("memory")
        client.rpush("list", "later")
        client.config_set("maxmemory", memory["used_memory"] - memory["mem_not_counted_for_evict"] + 1_000_000)
        self.assertIn("beside its old value", self.doctor(moment, "--replace", "--pattern", "list", status=4).stdout)
        self.assertEqual(client.llen("list"), 3001)

    def test_a_flush_is_skipped_once(self):
        client = self.filled()
        run_lines(client, "FLUSHALL", "RPUSH list later", "XADD stream * f later")
        first, second = (self.predicted("--skip-flush", "--pattern", "*")["into"] for _ in range(2))
        self.assertEqual((first["restored"], first["replaced"], second["kept"]), (3, 2, 5))
        self.assertEqual((client.llen("list"), client.xlen("stream"), client.hlen("hash")), (701, 701, 700))

    def test_every_replay_follows_the_pieces_in_a_snapshot_and_in_the_log(self):
        client, folder = self.filled(3000), self.folder()
        run_lines(client, "SADD one a", "SADD two b")
        client.execute_command("RESTORE", "both", 0, client.dump("one"), "PIECES", "BEGIN", "id")
        run_lines(client, "SAVE")
        self.doctor(self.moment(), "--replace")
        client.execute_command("RESTORE", "both", 0, client.dump("two"), "PIECES", "ADD", "id")
        run_lines(client, "RESTORE both 0 2 PIECES END id")
        moment, digest = self.moment(), client.execute_command("DEBUG", "DIGEST").decode()
        for memory in ("1G", "16M"):
            done = self.run_doctor("restore", self.directory, "--output", folder / memory, "--memory", memory, "--json")
            report = json.loads(done.stdout)
            self.assertEqual((report["digest"], report["keys"], report["parts"] > 1), (digest, 8, memory == "16M"))
        self.run_doctor("check", self.directory)
        client.flushall()
        self.assertEqual(self.counts(moment, "--pattern", "*h"), {"restored": 2})
        self.assertEqual((client.smembers("both"), client.hlen("hash")), ({b"a", b"b"}, 3000))
