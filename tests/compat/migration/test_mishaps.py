"""What can go wrong around a move: lost data, stopped nodes, leftovers, and what the clients would miss."""

import json
import re

import pytest
from servers.polling import wait_for
from servers.references import REDIS_8, VALKEY_9
from servers.resp3 import Client, ReplyError

from .deployments import BANKS, HOST, await_info, await_link, await_listed, fail_over, kill_leader, leader_of
from .migrating import NOT_DONE

each_size = pytest.mark.parametrize("size", [1, 3])


def option(server, name):
    return dict(server.call("CONFIG", "GET", name))[name]


def write(redis, key):
    """Returns once Holdfast has the key."""
    with Client(redis.port) as client:
        client("SET", key, 1)
        assert client("WAIT", 1, 30_000) == 1


def restart(server):
    server.kill()
    server.start()
    wait_for(lambda: server.info()["loading"] == "0", "the data")


def watched(sentinel):
    return [int(dict(it)["port"]) for it in sentinel.call("SENTINEL", "MASTERS")]


@each_size
def test_a_source_that_restarts_with_an_old_dump_does_not_replace_the_copy(start_move, size):
    move = start_move("primary", size)
    [redis] = move.masters
    redis.call("MSET", "a", 1, "b", 1, "c", 1)
    move.run()
    write(redis, "saved")
    redis.call("SAVE")
    restart(redis)
    # A dump with every write is followed.
    write(redis, "later")
    restart(redis)
    await_info(leader_of(move.nodes), holdfast_copy_is_last=1)
    leader_of(move.nodes).call("REPLICAOF", HOST, redis.port)
    leader = kill_leader(move.nodes)
    await_info(leader, holdfast_copy_is_last=1)
    for flags in ((), ("--abort",), ("--cut-over",)):
        assert "the last copy" in move.run(*flags, status=NOT_DONE)
    assert (leader.call("GET", "later"), redis.info()["sync_full"]) == ("1", "0")
    leader.call("REPLICAOF", "NO", "ONE", "ABORT")
    move.run("--cut-over")
    assert leader.call("DBSIZE") == 4


@pytest.mark.parametrize(("kind", "size"), [("primary", 1), ("primary", 3), ("cluster", 1)])
def test_a_copy_is_kept_if_both_sides_crash_as_it_completes(start_move, kind, size):
    move = start_move(kind, size)
    lost, leader = move.masters[-1], leader_of(move.nodes)
    lost.call("SET", BANKS[-1], 1)
    # The crash then comes before the next cron tick.
    leader.call("CONFIG", "SET", "hz", 1)
    leader.call("REPLICAOF", HOST, lost.port, *(["CLUSTER"] if kind == "cluster" else []))
    await_info(leader, holdfast_copy_state="complete")
    assert leader.call("GET", BANKS[-1]) == "1"
    lost.kill()
    leader.kill()
    lost.start()
    leader.start()
    leader = leader_of(move.nodes)
    await_info(leader, holdfast_copy_is_last=1)
    assert leader.call("KEYS", "*") == [BANKS[-1]]


def test_a_master_that_restarts_empty_costs_the_copy_of_its_cluster_no_key(start_move):
    move = start_move("cluster")
    [node], lost = move.nodes, move.masters[1]
    for master, bank in zip(move.masters, BANKS, strict=True):
        master.call("SET", bank, 1)
    move.run()
    lost.kill()
    restart(node)
    await_listed(move.masters[0], node)
    lost.start()
    await_info(node, holdfast_copy_is_last=1)
    assert set(node.call("KEYS", "*")) == set(BANKS)


@pytest.mark.parametrize(("has_aof", "password"), [("no", ""), ("yes", ""), ("yes", "made-up")])
def test_a_new_holdfast_does_not_empty_a_redis_with_a_leftover_replicaof(start_move, sources, has_aof, password):
    [node], redis = start_move("primary").nodes, sources.server("--appendonly", has_aof, "--appendfsync", "always")
    redis.call("SET", "last", 1)
    redis.call("SAVE")
    redis.extra += ("--replicaof", HOST, str(node.port), "--requirepass", password)
    redis.kill()
    redis.launch()

    def refusals():
        return redis.log_path.read_text().count("has met an empty Holdfast")

    count = wait_for(refusals, "a refusal")
    with Client(node.port) as client, pytest.raises(ReplyError, match="NOMASTERLINK"):
        client("REPLCONF", "listening-port", redis.port)
        client("SYNC")
    node.call("SET", "new", 1)
    wait_for(lambda: refusals() > count + 1, "a refusal after the first write")
    client = redis.redis_py(password=password or None)
    assert client.keys() == ["last"]
    client.replicaof("no", "one")
    client.replicaof(HOST, node.port)
    wait_for(lambda: client.keys() == ["new"], "the full sync")


@each_size
def test_an_empty_redis_follows_an_empty_holdfast(start_move, sources, size):
    nodes = start_move("primary", size).nodes
    leader_of(nodes)
    for node in nodes:
        sources.replica(node)


def test_a_stopped_node_is_named_until_it_is_back_or_vouched_for(start_move, sources):
    move = start_move("primary")
    [redis], replica = move.masters, sources.replica(move.masters[0])
    move.run()
    replica.kill()
    assert f"--ignore '{replica.address}'" in move.run("--cut-over", status=NOT_DONE)
    assert move.state() == "complete"
    move.run("--cut-over", "--ignore", replica.address)
    for flag in ("--check", "--cut-over"):
        assert replica.address in move.run(flag, status=NOT_DONE)
    await_link(replica.start())
    move.run("--cut-over")
    redis.kill()
    replica.kill()
    move.run("--cut-over")
    assert redis.start().call("ROLE")[0] == "slave"


def test_a_former_primary_that_only_the_sentinels_know_is_named(start_move, sources):
    move = start_move("primary")
    [first], second = move.masters, sources.replica(move.masters[0])
    move.entry = sources.sentinel(first, 1)
    first.kill()
    wait_for(lambda: watched(move.entry) == [second.port], "the failover")
    assert first.address in move.run("--cut-over", status=NOT_DONE)
    assert watched(move.entry) == [second.port]


@pytest.mark.parametrize("has_gone_back", [False, pytest.param(True, marks=pytest.mark.long)])
def test_stopped_sentinels_are_named_until_they_are_told_or_vouched_for(start_move, has_gone_back):
    move = start_move("sentinel")
    [redis], [told, gone] = move.masters, move.sentinels
    for flags in [("--cut-over",), ("--go-back",)] if has_gone_back else [()]:
        move.run(*flags)
    told.kill()
    gone.kill()
    move.entry = redis
    for flag in ("--check", "--cut-over"):
        output = move.run(flag, status=NOT_DONE)
        assert all(f"--ignore '{it.address}'" in output for it in move.sentinels)
    assert move.state() == "complete"
    move.entry = told.start()
    move.run("--cut-over", "--ignore", gone.address)
    assert watched(told) == []
    told.kill()
    move.entry = redis
    for flag in ("--check", "--cut-over"):
        output = move.run(flag, status=NOT_DONE)
        assert gone.address in output and told.address not in output


def test_sentinels_that_only_the_primary_has_shown_are_not_forgotten(start_move):
    move = start_move("sentinel")
    [move.entry] = move.masters
    move.run()
    for sentinel in move.sentinels:
        sentinel.kill()
    assert "2 Sentinel(s) have watched" in move.run("--cut-over", status=NOT_DONE)
    move.run("--cut-over", "--ignore", "sentinels")


@pytest.mark.long
def test_an_interrupted_copy_remembers_the_sentinels(start_move):
    move = start_move("sentinel")
    [redis] = move.masters
    redis.call("CONFIG", "SET", "repl-diskless-sync-delay", 3600)
    with move.start() as process:
        wait_for(lambda: move.nodes[0].info().get("holdfast_copy_note"), "the note")
        process.kill()
    for sentinel in move.sentinels:
        sentinel.kill()
    redis.call("CONFIG", "SET", "repl-diskless-sync-delay", 0)
    await_link(move.nodes[0])
    move.entry = redis
    assert move.sentinels[0].address in move.run("--cut-over", status=NOT_DONE)


def test_sentinels_are_not_restored_while_they_could_promote_holdfast(start_move):
    move = start_move("sentinel")
    [redis], [node] = move.masters, move.nodes
    move.run("--cut-over")
    node.call("CONFIG", "SET", "replica-priority", 100)
    assert "replica-priority 0" in move.run("--go-back", status=NOT_DONE)
    assert move.state() == "promoted"
    # This is where an interrupted way back stands.
    fail_over(node, redis)
    assert "replica-priority 0" in move.run("--go-back", "--timeout", "2", status=NOT_DONE)
    assert [watched(it) for it in move.sentinels] == [[], []]
    node.call("CONFIG", "SET", "replica-priority", 0)
    move.run("--go-back")


@pytest.mark.long
def test_the_way_back_needs_the_priority_of_a_stopped_node_vouched_for(start_move):
    move = start_move("sentinel", 3)
    move.run("--cut-over")
    stopped = next(it for it in move.nodes if it is not leader_of(move.nodes))
    stopped.kill()
    assert f"--ignore '{stopped.address}'" in move.run("--go-back", status=NOT_DONE)
    move.run("--go-back", "--ignore", stopped.address)
    assert [watched(it) for it in move.sentinels] == [[move.masters[0].port]] * 2


def test_a_wrong_name_is_answered_with_the_right_one(start_move):
    move = start_move("sentinel")
    for _ in ("before the copy", "during it"):
        assert "no primary with the name odl; it watches old" in move.run("--cut-over", "--name", "odl", status=NOT_DONE)
        move.run("--name", "old")


def test_holdfast_under_an_ambiguous_address_is_named_before_the_writes_stop(start_move, sources):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    node.call("CONFIG", "SET", "replica-announce-ip", "127.0.0.3")
    move.run()
    sources.replica(redis, "--replica-announce-ip", "127.0.0.2", "--replica-announce-port", node.port)
    wait_for(lambda: redis.call("INFO", "replication").count("state=online") == 2, "both replicas")
    # The source keeps the address that it was given, which now is none of Holdfast's.
    node.call("CONFIG", "SET", "replica-announce-ip", "")
    for flag in ("--check", "--cut-over"):
        output = move.run(flag, status=NOT_DONE)
        assert "`replica-announce-ip`" in output and "old node" not in output and "Stopping writes" not in output


def test_a_source_without_a_file_is_named_after_the_cut_over(start_move, sources):
    move = start_move("primary")
    redis = move.entry = sources.server(has_file=False)
    output = move.run("--cut-over", status=NOT_DONE)
    assert "the cut-over has happened" in output and f"--ignore '{redis.address}'" in output
    move.run("--cut-over", "--ignore", redis.address)
    move.run("--go-back")


def test_writable_replicas_take_no_writes_until_the_way_back(start_move, sources):
    move = start_move("primary")
    old = [*move.masters, sources.replica(move.masters[0])]
    for node in old:
        node.call("CONFIG", "SET", "replica-read-only", "no")
    move.run("--cut-over")
    for node in old:
        restart(node)
        with pytest.raises(ReplyError, match="READONLY"):
            node.call("SET", "a", 1)
    await_link(old[0])
    move.run("--go-back")
    assert [option(it, "replica-read-only") for it in old] == ["no", "no"]


def test_the_sentinels_settings_stay_with_their_holdfast(start_move):
    staging, production = start_move("sentinel"), start_move("sentinel", number=1)
    staging.run("--cut-over")
    production.run()
    staging.entry, own = production.entry, staging.entry
    staging.run("--go-back", status=NOT_DONE)
    assert [watched(it) for it in staging.sentinels] == [[], []]
    restart(staging.nodes[0])
    await_link(staging.masters[0])
    # The primary's URL is enough.
    staging.entry = staging.masters[0]
    staging.run("--go-back")
    assert watched(own) == [staging.masters[0].port]


def test_a_sentinel_that_does_not_watch_its_primary_is_no_success_until_its_old_file_is_given(start_move, files):
    move = start_move("sentinel")
    [redis] = move.masters
    move.run()
    for sentinel in move.sentinels:
        sentinel.call("SENTINEL", "REMOVE", "old")
    assert "does not watch it" in move.run(status=NOT_DONE)
    saved = {"name": "old", "primary": [HOST, redis.port], "sentinels": {it.address: {"quorum": "2"} for it in move.sentinels}}
    (files / "sentinels.json").write_text(json.dumps(saved))
    move.run("--go-back", "--sentinel-file", "sentinels.json")
    assert [watched(it) for it in move.sentinels] == [[redis.port]] * 2
    assert not (files / "sentinels.json").exists()


@pytest.mark.parametrize("reference", [REDIS_8, VALKEY_9], ids=lambda it: it.program)
def test_a_stock_source_has_no_setting_that_clients_would_miss(start_move):
    assert "unlike Holdfast" not in start_move("primary").run("--check")


def test_settings_are_copied_into_a_cluster_or_stop_the_cut_over(start_move):
    move = start_move("primary", 3)
    [redis] = move.masters
    redis.call("CONFIG", "SET", "notify-keyspace-events", "Ex", "timeout", 600, "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
    output = move.run("--cut-over", status=NOT_DONE)
    assert [line.split()[-1] for line in output.splitlines() if line.startswith("finding")] == ["timeout", "maxmemory", "maxmemory-policy"]
    for node in move.nodes:
        node.call("CONFIG", "SET", "timeout", 600)
    move.run("--cut-over", "--ignore", "maxmemory", "--ignore", "maxmemory-policy")
    leader = kill_leader(move.nodes)
    assert [option(leader, it) for it in ("notify-keyspace-events", "maxmemory-policy")] == ["xE", "noeviction"]


def test_databases_memory_and_the_settings_of_a_single_node_are_findings(start_move, sources):
    move = start_move("primary")
    move.entry = sources.server("--databases", 64, "--notify-keyspace-events", "Ex")
    with Client(move.entry.port) as client:
        client("SELECT", 40)
        client("SETRANGE", "large", 50_000_000, "x")
    move.nodes[0].call("CONFIG", "SET", "holdfast-process-memory-max", "60mb", "maxclients", 3)
    with Client(move.entry.port), Client(move.entry.port), Client(move.entry.port):
        output = move.run("--check", status=NOT_DONE)
    for advice in ("but Holdfast takes only 3", "`databases` to at least 41", "holdfast-process-memory-max", "--ignore notify-keyspace-events"):
        assert advice in output


def test_redis_stays_the_primary_while_the_copy_fills_the_process(start_move):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    move.run()
    node.call("CONFIG", "SET", "holdfast-accept-failover", "yes", "holdfast-process-memory-max", "1mb")
    redis.call("FAILOVER", "TO", HOST, node.port)
    node.await_log("the copy fills the memory of the process")
    assert move.state() == "complete"


def test_users_are_copied_without_unknown_rules_and_also_after_the_cut_over(start_move):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    redis.call("ACL", "SETUSER", "app", "on", ">made-up", "~*", "+@all", "-vsim", "-del", "(~own* +del +vadd)")
    redis.call("ACL", "SETUSER", "repl", "on", ">made-up", "+psync", "+replconf", "+ping")
    redis.call("CONFIG", "SET", "masteruser", "repl", "masterauth", "made-up")
    move.run("--cut-over", "--copy-users", "--ignore", "user:app")
    assert node.call("ACL", "USERS") == ["default", "repl"]
    move.run("--cut-over", "--copy-users")
    allowed = [node.call("ACL", "DRYRUN", "app", *line.split()) == "OK" for line in ("GET a", "DEL a", "DEL own")]
    assert allowed == [True, False, True]
    move.run("--go-back")
    move.run("--check")


def test_a_user_with_another_password_is_a_finding(start_move):
    move = start_move("primary")
    for server, password in ((*move.masters, ">one"), (*move.nodes, ">other")):
        server.call("ACL", "SETUSER", "app", "on", password)
    assert "--ignore 'user:app'" in move.run("--cut-over", "--copy-users", status=NOT_DONE)


@pytest.mark.parametrize("reference", [REDIS_8, VALKEY_9], ids=lambda it: it.program)
def test_what_the_source_revokes_after_its_users_were_copied_is_a_finding(start_move):
    move = start_move("primary")
    [redis], [node] = move.masters, move.nodes
    changes = {"off": "off", "narrowed": "-del", "reordered": "-@write", "rotated": "<old", "keyless": "resetkeys"}
    for name in (*changes, "deleted", "kept"):
        redis.call("ACL", "SETUSER", name, "on", ">old", ">new", "~*", "+@all", "-@write", "+del", "(~own* +set)")
    move.run("--copy-users")
    node.call("ACL", "SETUSER", "kept", "+sentinel", "-sentinel|failover")
    move.run("--check")
    # The users outlast the copy.
    move.run("--abort")
    for name, rule in changes.items():
        redis.call("ACL", "SETUSER", name, rule)
    redis.call("ACL", "DELUSER", "deleted")
    for flag in ("--check", "--cut-over"):
        output = move.run(flag, "--copy-users", status=NOT_DONE)
        assert set(re.findall(r"--ignore 'user:(\w+)'", output)) == {*changes, "deleted"}
    node.call("ACL", "DELUSER", *changes, "deleted")
    move.run("--cut-over", "--copy-users")
    assert node.call("ACL", "DRYRUN", "narrowed", "DEL", "a") != "OK"


def test_the_way_back_follows_a_change_of_leader(start_move):
    move = start_move("primary", 3)
    [redis] = move.masters
    move.run("--cut-over")
    old = leader_of(move.nodes)
    old.call("FAILOVER")
    new = wait_for(lambda: (it := leader_of(move.nodes)) is not old and it, "another leader")
    wait_for(lambda: new.call("SET", "new", 1), "a write")
    wait_for(lambda: redis.call("GET", "new"), "the full sync")
    move.run("--go-back")
    assert redis.call("INCR", "new") == 2


def test_a_full_replica_buffer_is_named(start_move):
    move = start_move("primary")
    [redis] = move.masters
    redis.call("SET", "slow", 1)
    redis.call("CONFIG", "SET", "client-output-buffer-limit", "replica 1mb 0 0", "rdb-key-save-delay", 60_000_000)
    with move.start() as process:
        await_info(redis, rdb_bgsave_in_progress=1)
        redis.call("SET", "large", "x" * 4_000_000)
        output = process.stdout.read()
    assert "raise its client-output-buffer-limit" in output
