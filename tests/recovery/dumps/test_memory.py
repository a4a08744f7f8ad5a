"""`memory` agrees with MEMORY USAGE of the server that wrote the file, and filters spare a key's memory."""

import csv
import io
import json
import subprocess

import pytest
from recovery import doctor
from servers.polling import wait_for

from .peers import PEERS, connect, each_peer, holdfast

NAMES = ["Redis 7.0", "Redis 8.8", "Valkey 9.1"]
FILL = """
for _, size in ipairs{1, 10, 100, 200, 600} do
  for _, length in ipairs{10, 30, 70} do
    local name = size .. ':' .. length
    for i = 1, size do
      local text = string.sub('m' .. i .. string.rep('x', length), 1, length)
      redis.call('RPUSH', 'list:' .. name, text)
      redis.call('SADD', 'set:' .. name, text)
      redis.call('SADD', 'intset:' .. name, i * length)
      redis.call('HSET', 'hash:' .. name, 'field:' .. i, text)
      redis.call('HSET', 'hash-ttl:' .. name, 'field:' .. i, text)
      redis.pcall('HEXPIRE', 'hash-ttl:' .. name, 99999, 'FIELDS', 1, 'field:' .. i)
      redis.call('ZADD', 'zset:' .. name, i + 0.5, text)
      redis.call('XADD', 'stream:' .. name, 1700000000000 + 7 * i .. '-0', 'field', text)
      redis.call('XADD', 'pending:' .. name, 1700000000000 + 7 * i .. '-0', 'field', text)
      redis.call('XADD', 'pending-burst:' .. name, '1700000000000-' .. i, 'field', text)
    end
    for _, stream in ipairs{'pending:' .. name, 'pending-burst:' .. name} do
      redis.call('XGROUP', 'CREATE', stream, 'group', 0)
      redis.call('XREADGROUP', 'GROUP', 'group', 'consumer', 'STREAMS', stream, '>')
    end
    redis.call('SET', 'string:' .. name, string.rep('x', size + length))
    redis.call('SET', 'number:' .. name, size, 'EX', 99999)
  end
end
"""
RUNAWAY = "for i = 1, 1000 do local t = {} for j = 1, 1000 do t[j] = j end redis.call('RPUSH', 'queue', unpack(t)) end"


def assert_estimates_agree(client, path, name):
    keys = list(csv.DictReader(io.StringIO(doctor.run("memory", path, "--keys").stdout)))
    assert len(keys) == client.dbsize()
    sums = {}
    for key in keys:
        kind = key["key"].partition(":")[0]
        estimated, used = sums.get(kind, (0, 0))
        sums[kind] = estimated + int(key["bytes"]), used + client.memory_usage(key["key"], samples=0)
        assert key["encoding"] == client.object("encoding", key["key"]).decode(), key
    ratios = {kind: round(estimated / used, 2) for kind, (estimated, used) in sorted(sums.items())}
    print(name, ratios)
    assert all(0.85 <= ratio <= 1.15 for ratio in ratios.values()), ratios
    text = doctor.said("memory", path)
    assert text.startswith(f"estimated for {name}, which wrote")
    assert "stream, length 600, 600 pending)" in text
    assert json.loads(doctor.run("memory", path, "--as", "json").stdout)["server"] == name


@pytest.mark.parametrize(("peer", "name"), list(zip(PEERS, NAMES, strict=True)))
def test_estimates_are_those_of_the_server_that_wrote_the_file(peer, name):
    with peer.server("--enable-debug-command", "yes") as server:
        connect(server).eval(FILL, 0)
        connect(server).execute_command("DEBUG", "RELOAD")
        assert_estimates_agree(connect(server), server.directory / "dump.rdb", name)


def test_estimates_for_holdfasts_directory_are_holdfasts(server):
    with holdfast(server) as node:
        connect(node).eval(FILL, 0)
        connect(node).save()
        node.kill()
        assert_estimates_agree(connect(node.start()), node.directory, "Holdfast")


@each_peer
def test_encodings_are_those_of_the_file(peer):
    with peer.server("--hash-max-listpack-entries", "1000", "--zset-max-listpack-entries", "0") as server:
        connect(server).hset("hash", mapping=dict.fromkeys(range(600), "x"))
        connect(server).zadd("zset", {"member": 1})
        connect(server).save()
        keys = csv.DictReader(io.StringIO(doctor.run("memory", server.directory / "dump.rdb", "--keys").stdout))
        assert {key["key"]: key["encoding"] for key in keys} == {"hash": "listpack", "zset": "skiplist"}


def run_within(limit_bytes, *words):
    """Its output, with a limit on the memory that it may allocate."""
    command = ["prlimit", "--core=0", f"--data={limit_bytes}", doctor.program(), *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_a_key_that_a_filter_leaves_out_is_not_decoded(files):
    with PEERS[0].server(mode="durable") as server:
        client = connect(server)
        client.eval(RUNAWAY, 0)
        client.bgrewriteaof()
        wait_for(lambda: not client.info("persistence")["aof_rewrite_in_progress"], "the rewrite")
        client.lmove("queue", "taken")
        client.save()
        limit = 32 << 20
        with pytest.raises(subprocess.CalledProcessError):
            run_within(limit, "memory", server.directory / "dump.rdb")
        for number, path in enumerate([server.directory / "dump.rdb", server.directory / "appendonlydir"]):
            line = run_within(limit, "convert", path, "--exclude", "queue", "--to", "json", "--output", "-")
            assert json.loads(line) == {"db": 0, "key": "taken", "type": "list", "value": ["1"]}
            assert "taken" in run_within(limit, "memory", path, "--pattern", "t*")
            assert "taken" in run_within(limit, "inspect", path, "--key", "taken")
            assert "1 keys are equal" in run_within(limit, "diff", path, path, "--exclude-regex", "^q")
            run_within(limit, "split", path, "--by-type", "--exclude-type", "list", "--output-prefix", files / str(number))
