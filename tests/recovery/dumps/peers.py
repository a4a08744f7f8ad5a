"""The three real servers, and what the tests do with each."""

from dataclasses import dataclass

import pytest
import redis
from servers import Server, flavour_of
from servers.references import REDIS_8, VALKEY_9, Reference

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

    reference: Reference | None
    name: str
    target: str
    dump_options: tuple = ()

    def server(self, *options, directory=None, mode="volatile"):
        strict = ("--sanitize-dump-payload", "yes", "--crash-memcheck-enabled", "no")
        binary = self.reference.binary() if self.reference else "redis-server"
        return Server(flavour_of(binary), mode, (*strict, *options), directory)


PEERS = [
    Peer(None, "redis-7.0", "7.0"),
    Peer(REDIS_8, "redis-8.8", "8.8", ("--holdfast-compatibility", "8")),
    Peer(VALKEY_9, "valkey-9", "valkey9", ("--holdfast-dump-format", "valkey")),
]
each_peer = pytest.mark.parametrize("peer", PEERS, ids=lambda peer: peer.name)


def holdfast(binary, *options):
    return Server(flavour_of(binary), extra=map(str, options))


def connect(server):
    return redis.Redis("127.0.0.1", server.port, socket_timeout=600)


def elements(server):
    return set(connect(server).eval(ELEMENTS, 0).splitlines())
