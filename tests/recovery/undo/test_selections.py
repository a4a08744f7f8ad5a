"""Restores of some keys, and of keys whose slots have moved."""

import json

from case import Case, run_lines
from servers.shards import Deployment, slot_of_tag

BEFORE_THE_SNAPSHOT = [
    "MSET a 1 moved 2 chain0 3 bits x",
    "RPUSH jobs 1 2 3",
    "SADD members 1 2",
    "PFADD seen 1 2",
    "HSET hash f 1",
    "HEXPIRE hash 5000 FIELDS 1 f",
    "TS.CREATE series",
    "TS.CREATE compacted",
    "TS.CREATERULE series compacted AGGREGATION sum 10",
]
AFTER_THE_SNAPSHOT = [
    "INCR a",
    "COPY a copied",
    "MSETNX pair 1 other 2",
    "LMOVE jobs taken LEFT LEFT",
    "SORT jobs STORE sorted",
    "SMOVE members chosen 1",
    "SUNIONSTORE union members chosen",
    "ZUNIONSTORE scores 1 union",
    "BITOP NOT inverse bits",
    "PFMERGE merged seen",
    "TS.MADD series 1 1 series 25 2",
    *(f"RENAME chain{number} chain{number + 1}" for number in range(6)),
    "MOVE moved 2",
    "COPY a elsewhere DB 3",
    "SWAPDB 3 4",
    "DEL a bits",
]


class Selections(Case):
    def restored(self, *options):
        """The report, and the keys as JSON objects."""
        file = self.folder() / "keys.json"
        done = self.run_doctor("restore", self.directory, "--output", file, "--to", "json", "--json", *options)
        keys = [json.loads(line) for line in file.read_text().splitlines()]
        return json.loads(done.stdout), sorted(keys, key=lambda key: key["key"])

    def test_each_key_alone_is_as_in_the_whole_state(self):
        run_lines(self.start(), *BEFORE_THE_SNAPSHOT, "SAVE", *AFTER_THE_SNAPSHOT)
        _, keys = self.restored()
        self.assertEqual(len(keys), 19)
        for key in keys:
            self.assertEqual(self.restored("--pattern", key["key"], "--db", key["db"])[1], [key])
        self.assertEqual(self.restored("--pattern", "copied")[0]["effects"], 4)

    def test_keys_return_to_their_shards_from_a_log_with_moves(self):
        with Deployment(self.binary, 2, nodes_count=1) as deployment:
            one, two = deployment.nodes
            deployment.add(deployment.groups[1:], "NOREBALANCE")
            one.call("EVAL", "for n = 1, 30 do redis.call('SETRANGE', 'large' .. n, 500000, 'x') end", 0)
            for key in ("stays", "leaves", "returns"):
                one.call("SET", key, 100)
            before = self.moment()
            for key, shard in (("leaves", 2), ("returns", 2), ("returns", 1)):
                deployment.shard("MOVE", slot_of_tag(key), slot_of_tag(key), shard)
                deployment.await_plans()
            self.directory = one.directory

            def report(*options):
                return json.loads(self.run_doctor("restore", self.directory, "--json", *options).stdout)

            spilled = report("--memory", "16M")
            self.assertGreater(spilled["parts"], 1)
            self.assertEqual((spilled["keys"], spilled["digest"]), (32, report()["digest"]))
            narrow = report("--memory", "16M", "--pattern", "*s", "--db", 0)
            self.assertEqual((narrow["keys"], narrow["parts"]), (2, 1))
            self.assertRegex(self.run_doctor("history", self.directory, "returns").stdout, "(?s)moved to shard 2.*arrived from shard 2")
            self.assertNotIn("shard", self.run_doctor("history", self.directory, "stays").stdout)

            for node in (one, two):
                one.call("FLUSHALL")
                two.call("FLUSHALL")
                self.url = f"redis://{node.address}"
                self.assertEqual(self.predicted("--to-time", before, "--pattern", "*s")["into"]["restored"], 3)
                self.assertEqual((sorted(one.call("KEYS", "*")), two.call("KEYS", "*")), (["returns", "stays"], ["leaves"]))
