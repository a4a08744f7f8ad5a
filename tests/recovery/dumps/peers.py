"""The three real servers, and what the tests do with each."""

import shutil
import subprocess
import unittest
from dataclasses import dataclass

import redis
from servers import Server, flavour_of, temporary_directory
from servers.references import REDIS_8, VALKEY_9

# One line for each element, with its key and expiry time. Reading them with redis-py takes ten times as long.
ELEMENTS = r"""
local lines = {}
local reads = {string = {'MGET'}, list = {'LRANGE', 0, -1}, set = {'SMEMBERS'}, hash = {'HGETALL'},
               zset = {'ZRANGE', 0, -1, 'WITHSCORES'}, stream = {'XRANGE', '-', '+'}}
for _, key in ipairs(redis.call('KEYS', '*')) do
    local kind = redis.call('TYPE', key).ok
    local items = redis.call(reads[kind][1], key, unpack(reads[kind], 2))
    local step = (kind == 'hash' or kind == 'zset') and 2 or 1
    local prefix = cjson.encode({key, redis.call('PEXPIRETIME', key)})
    for at = 1, #items, step do
        lines[#lines + 1] = prefix .. cjson.encode({unpack(items, at, at + step - 1)})
    end
end
return table.concat(lines, '\n')
"""


@dataclass(frozen=True)
class Peer:
    """A server, with its names in `--for` and as an export target, and the options that make DUMP write for it."""

    binary: str
    name: str
    target: str
    dump_options: tuple = ()

    def server(self, *options, directory=None, mode="volatile"):
        strict = ("--sanitize-dump-payload", "yes", "--crash-memcheck-enabled", "no")
        return Server(flavour_of(self.binary), mode, (*strict, *options), directory)


def peers():
    return [
        Peer("redis-server", "redis-7.0", "7.0"),
        Peer(REDIS_8.binary(), "redis-8.8", "8.8", ("--holdfast-compatibility", "8")),
        Peer(VALKEY_9.binary(), "valkey-9", "valkey9", ("--holdfast-dump-format", "valkey")),
    ]


def connect(server):
    return redis.Redis("127.0.0.1", server.port, socket_timeout=600)


def elements(server):
    return set(connect(server).eval(ELEMENTS, 0).splitlines())


class Case(unittest.TestCase):
    options = doctor_binary = None

    def setUp(self):
        self.folder = temporary_directory("dumps")
        self.addCleanup(shutil.rmtree, self.folder)

    def holdfast(self, *options):
        return Server(flavour_of(self.options.server), extra=map(str, options))

    def doctor(self, *words, status=0):
        done = subprocess.run([self.doctor_binary, *words], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, status, done.stdout + done.stderr)
        return done.stdout
