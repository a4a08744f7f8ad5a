"""`holdfast-doctor diff` between a running Redis and Holdfast.

    python3 tests/cut_over [--server PATH]

Needs redis-server.
"""

import argparse
import json
import pathlib
import subprocess
import sys
import unittest

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from servers import Server, doctor_program, flavour_of, target_directory
from servers.resp3 import Client
from servers.shards import Deployment, wait_for

FAR = 4_000_000_000_000
QUICK = ("--rechecks", 1, "--recheck-interval", "1ms")
FILL = ("EVAL", "for n = 1, 1000 do redis.call('SET', 'key' .. n, n) end", 0)


def url(server, login="", path=""):
    return f"redis://{login}127.0.0.1:{server.port}{path}"


def start_diff(*words):
    return subprocess.Popen([DOCTOR, "diff", "--json", *map(str, words)], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


class CutOver(unittest.TestCase):
    def start(self, binary, *options):
        server = self.enterContext(Server(flavour_of(binary), extra=options))
        return server, self.enterContext(Client(server.port))

    def start_both(self, *redis_options):
        (self.redis, old), (self.holdfast, new) = self.start("redis-server", *redis_options), self.start(OPTIONS.server)
        self.urls = url(self.redis), url(self.holdfast)
        return old, new

    def result(self, process, status):
        """The report without its empty parts, or the error."""
        output, error = process.communicate(timeout=120)
        self.assertEqual(process.returncode, status, output + error)
        if status > 1:
            return error
        report = json.loads(output)
        lists = {name: keys["named"] for name, keys in report.items() if isinstance(keys, dict)}
        report |= {name: [f"{key['database']} {key['key']}" for key in keys] for name, keys in lists.items()}
        return {name: value for name, value in report.items() if value}

    def diff(self, *words, status):
        return self.result(start_diff(*words, *QUICK), status)

    def test_each_kind_of_difference_is_named_and_encodings_are_not(self):
        old, new = self.start_both("--set-max-intset-entries", "0")
        for client, members in ((old, (1, 2, 3)), (new, (3, 2, 1))):
            client(*FILL)
            client("SADD", "set", *members)
            client("SET", "near", 1, "PXAT", FAR + members[0])
            client("XADD", "stream", "1-1", "f", "v")
            client("PFADD", "visitors", "a")
        new("PFCOUNT", "visitors")
        self.assertEqual(self.diff(*self.urls, status=0), {"equal": 1004})
        old("PEXPIREAT", "key1", FAR)
        old("XGROUP", "CREATE", "stream", "group", 0)
        old("SET", "\xff\r\n", 1)
        new("INCR", "key2")
        new("MOVE", "key3", 9)
        want = {"equal": 999, "different": ["0 key1", "0 key2", "0 near", "0 stream"], "ttl_only": ["0 key1", "0 near"]}
        want |= {"only_first": ["0 key3", "0 \xff\r\n"], "only_second": ["9 key3"]}
        self.assertEqual(self.diff(*self.urls, "--ttl-tolerance", "0s", status=1), want)
        moved = url(self.redis, path="/0"), url(self.holdfast, path="/9")
        self.assertEqual(self.diff(*moved, "--pattern", "key3", status=0), {"equal": 1})

    def test_the_order_of_json_members_is_ignored_and_that_of_elements_is_not(self):
        (first, old), (second, new) = self.start(OPTIONS.server), self.start(OPTIONS.server)
        for key, one, other in (
            ("members", '{"a":[{"x":1,"y":2}],"b":3}', '{"b":3,"a":[{"y":2,"x":1}]}'),
            ("elements", "[1,2]", "[2,1]"),
            ("values", '{"a":1,"b":2}', '{"b":1,"a":2}'),
        ):
            old("JSON.SET", key, "$", one)
            new("JSON.SET", key, "$", other)
        self.assertEqual(self.diff(url(first), url(second), status=1), {"equal": 1, "different": ["0 elements", "0 values"]})

    def test_a_key_in_transit_is_read_again(self):
        old, new = self.start_both()
        old("SET", "late", 2)
        new("SET", "late", 1)
        running = start_diff(*self.urls, "--rechecks", 10_000, "--recheck-interval", "10ms")
        wait_for(lambda: "cmdstat_dump" in new.info(), "the first read")
        new("INCR", "late")
        self.assertEqual(self.result(running, 0), {"equal": 1})
        old("INCR", "late")
        running = start_diff(*self.urls, "--rechecks", 1, "--recheck-interval", "2s")
        while running.poll() is None:
            old("INCR", "late")
        self.assertEqual(self.result(running, 1), {"changing": ["0 late"]})

    def test_a_server_without_pexpiretime_is_compared_by_its_ttls(self):
        old, new = self.start_both("--rename-command", "PEXPIRETIME", "")
        for client, expiry in ((old, FAR), (new, FAR + 3_600_000)):
            client("SET", "same", 1, "PXAT", FAR)
            client("SET", "other", 1, "PXAT", expiry)
        self.assertEqual(self.diff(*self.urls, "--ttl-tolerance", "1m", status=1)["ttl_only"], ["0 other"])

    def test_a_partial_comparison_is_no_success(self):
        old, new = self.start_both()
        old(*FILL)
        self.assertIn("INCOMPLETE", self.diff(*self.urls, "--differences-max", 5, status=1)["others"][0])
        new(*FILL)
        new("ACL", "SETUSER", "narrow", "on", ">secret", "+@all", "~key?", "~key??", "~key???")
        file = self.redis.directory / "password"
        file.write_text("secret\n")
        report = self.diff(url(self.redis), url(self.holdfast, "narrow:@"), "--second-password-file", file, status=1)
        self.assertRegex("".join(report["others"]), "^0 key1000 was not compared: .*NOPERM")
        self.assertIn("NOTHING", self.diff(*self.urls, "--pattern", "typo", status=1)["others"][0])
        self.assertIn("same data", self.diff(url(self.redis), url(self.redis), status=2))
        self.assertNotIn("secret", self.diff(file, url(self.holdfast, ":secret@"), status=2))
        self.holdfast.kill()
        self.assertIn("cannot connect", self.diff(*self.urls, status=4))

    def test_all_shards_are_compared_through_any_node(self):
        source, old = self.start(OPTIONS.server)
        with Deployment(OPTIONS.server, 2) as deployment:
            old(*FILL)
            deployment.call_by_key(*FILL)
            deployment.set_mode("strict")
            deployment.add(deployment.groups[1:])
            deployment.await_no_failed_node(deployment.groups)
            for key in "ab":
                deployment.call_by_key("SET", key, 1)
            for node in deployment.nodes[:3]:
                wait_for(lambda node=node: " 0-8191\n" in node.call("CLUSTER", "NODES"), "the slot map")
                self.assertEqual(self.diff(url(source), url(node), status=1), {"equal": 1000, "only_second": ["0 a", "0 b"]})
            self.assertIn("same data", self.diff(*map(url, deployment.nodes[:2]), status=2))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    OPTIONS, rest = parser.parse_known_args()
    DOCTOR = doctor_program()
    unittest.main(argv=[sys.argv[0], *rest])
