"""Keys that are restored in pieces, and replays of a log that has pieces."""

from recovery import doctor

from .scene import mark_time, reasons, run_lines

NAMES = ["hash", "list", "set", "stream", "zset"]
FILL = """for i = 1, ARGV[1] do
    local v = ''
    for j = 1, 20 do v = v .. redis.sha1hex(i * 20 + j) end
    redis.call('rpush', 'list', v) redis.call('sadd', 'set', v) redis.call('hset', 'hash', i, v)
    redis.call('zadd', 'zset', i / 7, v) redis.call('xadd', 'stream', i, 'f', v)
end"""


def digests(client):
    return client.execute_command("DEBUG", "DIGEST-VALUE", *NAMES)


def filled(scene, count=700):
    """A node with a key of each type, whose elements have 800 bytes."""
    client = scene.start("--proto-max-bulk-len", "1mb")
    client.eval(FILL, 0, count)
    run_lines(client, "HEXPIRE hash 5000 FIELDS 1 7", "EXPIRE set 5000", "XGROUP CREATE stream group 0")
    run_lines(client, "XREADGROUP GROUP group worker COUNT 9 STREAMS stream >", "SAVE")
    return client


def test_a_user_with_only_restore_brings_back_every_type(scene):
    client = filled(scene, 1500)
    before = digests(client)
    run_lines(client, "ACL SETUSER blind on nopass ~* +restore", "FLUSHALL")
    assert scene.predicted("--before-flush", "--user", "blind")["into"]["restored"] == 5
    assert digests(client) == before
    assert client.ttl("set") > 0
    assert doctor.run("history", scene.directory, "hash").stdout.count("RESTORE") == 1


def test_existing_keys_are_compared_without_dump(scene):
    client = filled(scene)
    before, moment = digests(client), mark_time()
    run_lines(client, "SET later 1", "DEL later")
    assert scene.counts(moment) == {"kept": 5}
    run_lines(client, "LSET list 699 x", "SPOP set", "SADD set x", "HPERSIST hash FIELDS 1 7", "ZPOPMAX zset", "ZADD zset 1 x")
    run_lines(client, "XACK stream group 1", "XCLAIM stream group worker 0 20 FORCE")
    assert reasons(scene.predicted("--to-time", moment, status=1)) == dict.fromkeys(NAMES, "kept-differs")
    assert reasons(scene.predicted("--to-time", moment, "--replace")) == dict.fromkeys(NAMES, "replaced")
    assert digests(client) == before
    assert "cmdstat_dump" not in client.info("commandstats")


def test_a_key_is_replaced_only_if_both_values_fit(scene):
    client = filled(scene, 3000)
    moment, memory = mark_time(), client.info("memory")
    client.rpush("list", "later")
    client.config_set("maxmemory", memory["used_memory"] - memory["mem_not_counted_for_evict"] + 1_000_000)
    assert "beside its old value" in scene.restore(moment, "--replace", "--pattern", "list", status=4).stdout
    assert client.llen("list") == 3001


def test_a_flush_is_skipped_once(scene):
    client = filled(scene)
    run_lines(client, "FLUSHALL", "RPUSH list later", "XADD stream * f later")
    first, second = (scene.predicted("--skip-flush", "--pattern", "*")["into"] for _ in range(2))
    assert (first["restored"], first["replaced"], second["kept"]) == (3, 2, 5)
    assert (client.llen("list"), client.xlen("stream"), client.hlen("hash")) == (701, 701, 700)


def test_every_replay_follows_the_pieces_in_a_snapshot_and_in_the_log(scene, files):
    client = filled(scene, 3000)
    run_lines(client, "SADD one a", "SADD two b")
    client.execute_command("RESTORE", "both", 0, client.dump("one"), "PIECES", "BEGIN", "id")
    run_lines(client, "SAVE")
    unfinished = mark_time()
    run_lines(client, "SET later 1", "DEL later")
    scene.restore(unfinished, "--replace")
    client.execute_command("RESTORE", "both", 0, client.dump("two"), "PIECES", "ADD", "id")
    run_lines(client, "RESTORE both 0 2 PIECES END id")
    moment, digest = mark_time(), client.execute_command("DEBUG", "DIGEST").decode()
    for memory in ("1G", "16M"):
        report = doctor.report("restore", scene.directory, "--output", files / memory, "--memory", memory)
        assert (report["digest"], report["keys"], report["parts"] > 1) == (digest, 8, memory == "16M")
    doctor.run("check", scene.directory)
    client.flushall()
    assert scene.counts(moment, "--pattern", "*h") == {"restored": 2}
    assert (client.smembers("both"), client.hlen("hash")) == ({b"a", b"b"}, 3000)
