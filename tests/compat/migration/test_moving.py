"""Moves from each kind of deployment under a ledger's load, and back. `-s` shows how long the writer paused."""

import signal
import socket
from urllib.parse import urlsplit

import pytest
from servers.group import STABLE, Node
from servers.interceptor import intercepting
from servers.polling import wait_for
from servers.process import free_port
from servers.references import REDIS_8, VALKEY_9
from servers.resp3 import Client, ReplyError

from .deployments import (
    BANKS,
    BUS_OFFSET,
    HOST,
    Ledger,
    Sources,
    assert_equal,
    await_info,
    await_link,
    await_listed,
    fail_over,
    kill_leader,
    leader_of,
    slot_of,
)

FAR = 4_000_000_000_000
LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 7 end)"
ACCEPT = ("CONFIG", "SET", "holdfast-accept-failover", "yes")


def each_pairing(*in_ci):
    """Runs a test from each server, into a single node and into a cluster."""
    pairings = {f"{it.program}-{size}": (it, size) for it in (REDIS_8, VALKEY_9) for size in (1, 3)}
    cases = [pytest.param(*it, id=name, marks=() if it in in_ci else pytest.mark.long) for name, it in pairings.items()]
    return pytest.mark.parametrize(("reference", "size"), cases)


@pytest.fixture
def reference():
    return REDIS_8


@pytest.fixture
def size():
    return 1


@pytest.fixture
def sources(reference, stack):
    return Sources(reference, stack)


@pytest.fixture
def nodes(server, size, stack, start_group):
    options = ("--replica-priority", "0", *STABLE)
    return start_group(*options).nodes if size > 1 else [stack.enter_context(Node(server, options=options))]


def follow(nodes, source, *words):
    leader = leader_of(nodes)
    nodes[-1].call("REPLICAOF", HOST, source.port, *words)
    await_link(leader, master_port=source.port)
    return leader


def kill_copying_leader(nodes, primary):
    """A single node has its primary from its options."""
    options = nodes[0].extra
    if len(nodes) == 1:
        nodes[0].extra += ("--replicaof", HOST, str(primary.port))
    await_link(kill_leader(nodes))
    nodes[0].extra = options


def refused(text, server, *words):
    with pytest.raises(ReplyError, match=text):
        server.call(*words)


@each_pairing((REDIS_8, 3), (VALKEY_9, 1))
def test_failover_moves_in_and_back(sources, nodes, doctor):
    first = sources.server()
    redis, ledger = sources.replica(first), Ledger(first)
    first.call("HSETEX", "session", "PXAT", FAR, "FIELDS", 1, "before", 1)
    with ledger.running():
        follow(nodes, first)
        kill_copying_leader(nodes, first)
        fail_over(first, redis)
        ledger.point_at(redis)
        leader = follow(nodes, redis)
        for step in ("in", "in again"):
            nodes[0].call(*ACCEPT)
            with ledger.reporting_pause(step):
                fail_over(redis, leader)
                ledger.point_at(leader)
            await_link(redis)
            leader.call("HSETEX", "session", "PXAT", FAR, "FIELDS", 1, step, 1)
            if step == "in again":
                # The next leader has to find the format for a full sync.
                leader = kill_leader(nodes)
            full_syncs = redis.info()["sync_full"]
            with ledger.reporting_pause("back"):
                fail_over(leader, redis)
                assert leader.info().get("master_failover_error") is None
                ledger.point_at(redis)
            await_link(leader)
            assert step != "in" or redis.info()["sync_full"] == full_syncs
    ledger.audit(redis)
    assert redis.call("HPEXPIRETIME", "session", "FIELDS", 3, "before", "in", "in again") == [FAR] * 3
    assert_equal(doctor, redis, leader)


def test_redis_stays_the_primary_unless_the_copy_is_allowed_and_whole(sources, nodes):
    redis = sources.server("--repl-ping-replica-period", 3600)
    copy = follow(nodes, redis)

    def assert_refused(reason):
        fail_over(redis, copy)
        copy.await_log(reason)
        count = redis.call("INCR", "count")
        refused("READONLY", copy, "INCR", "count")
        wait_for(lambda: copy.call("GET", "count") == str(count), "the copy to go on")

    assert_refused("needs `holdfast-accept-failover yes`")
    copy.call(*ACCEPT, "holdfast-import-skips-modules", "yes")
    info = redis.info()
    offset = int(info["master_repl_offset"])
    await_link(copy, slave_repl_offset=offset)
    refused("replid must match", copy, "PSYNC", "0" * 40, offset + 1, "FAILOVER")
    for wrong in (offset, offset + 2, -1):
        refused("another offset", copy, "PSYNC", info["master_replid"], wrong, "FAILOVER")
    redis.call("ARSET", "array", 0, "x")
    assert_refused("that this copy has skipped")


@each_pairing((REDIS_8, 1))
def test_holdfast_stays_the_primary_unless_the_replica_takes_everything(sources, nodes, reference):
    leader = leader_of(nodes)
    leader.call("CONFIG", "SET", "holdfast-replica-format", "8.8", "holdfast-replica-allow-loss", "yes")
    redis = sources.replica(leader)
    command = ("FAILOVER", "TO", HOST, redis.port)

    def assert_failed(reason):
        wait_for(lambda: reason in leader.info().get("master_failover_error", ""), reason)
        leader.call("INCR", "count")
        assert redis.call("ROLE")[0] == "slave"

    refused("could lose writes", leader, *command, "FORCE", "TIMEOUT", 1)
    redis.call("ACL", "SETUSER", "default", "-psync")
    leader.call(*command)
    assert_failed("NOPERM")
    redis.call("ACL", "SETUSER", "default", "+psync")

    redis.call("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-lru")
    leader.call(*command)
    assert_failed("its maxmemory is 1;")
    redis.call("CONFIG", "SET", "maxmemory", 0)

    redis.process.send_signal(signal.SIGSTOP)
    leader.call(*command)
    refused("already in progress", leader, *command)
    refused("while failing over", leader, "REPLICAOF", HOST, redis.port)
    leader.call("FAILOVER", "ABORT")
    redis.process.send_signal(signal.SIGCONT)
    assert_failed("aborted")

    # A paused replica executes nothing from its primary.
    redis.call("CLIENT", "PAUSE", 600_000, "WRITE")
    leader.call("INCR", "count")
    leader.call(*command, "TIMEOUT", 200)
    assert_failed("not caught up")
    redis.call("CLIENT", "UNPAUSE")

    # This Redis has no JSON module, and Valkey's format has no JSON.
    leader.call("JSON.SET", "document", "$", "1")
    if reference is REDIS_8:
        fail_over(leader, redis)
        assert_failed("only 1 of 2 keys")
    else:
        refused("lacks data", leader, *command)
    leader.call("CONFIG", "SET", "holdfast-replica-format", "7.0")
    refused("lacks data", leader, "FAILOVER", "TO", HOST, sources.replica(leader).port)


@pytest.mark.long
@pytest.mark.parametrize("size", [3])
def test_an_unanswered_hand_over_leaves_the_data_with_a_read_only_cluster(sources, nodes):
    leader = leader_of(nodes)
    leader.call("INCR", "count")
    redis = sources.server()

    def kill_at_psync(request):
        if b"FAILOVER" in request:
            leader.kill()

    with intercepting(redis.port, kill_at_psync) as url:
        relay = urlsplit(url)
        redis.call("CONFIG", "SET", "replica-announce-port", relay.port)
        redis.call("REPLICAOF", HOST, leader.port)
        await_listed(leader, relay)
        leader.call("FAILOVER", "TO", HOST, relay.port)
        await_info(redis, role="master")
        redis.call("INCR", "count")
        successor = leader_of(nodes)
        wait_for(lambda: "data of its own" in successor.info().get("master_link_error", ""), "the refusal of a full sync")
    refused("READONLY", successor, "INCR", "count")
    assert successor.call("GET", "count") == "1"


@each_pairing()
def test_a_watched_primary_is_moved(sources, nodes, doctor):
    first = sources.server()
    redis, ledger = sources.replica(first, "--replica-priority", 200), Ledger(first)
    with ledger.running():
        follow(nodes, first)
        kill_copying_leader(nodes, first)
        leader = leader_of(nodes)
        sentinel = sources.sentinel(first, 2)
        kill_without_loss(first, redis)
        await_link(leader, master_port=redis.port)
        ledger.point_at(redis)
        sentinel.call("SENTINEL", "REMOVE", "old")
        leader.call(*ACCEPT)
        with ledger.reporting_pause("in"):
            fail_over(redis, leader)
            ledger.point_at(leader)
    ledger.audit(leader)
    assert_equal(doctor, redis, leader)


def kill_without_loss(primary, replica):
    """Redis itself loses the writes that its replica has yet to get."""
    primary.call("CLIENT", "PAUSE", 600_000, "WRITE")
    offset = int(primary.info()["master_repl_offset"])
    wait_for(lambda: int(replica.info()["slave_repl_offset"]) >= offset, "the replica to catch up")
    primary.kill()


@each_pairing()
def test_a_forgotten_sentinel_is_named_and_kills_no_client(sources, nodes):
    redis = sources.server()
    leader = follow(nodes, redis)
    sources.sentinel(redis, 1)
    with Client(leader.port) as client:
        client("REPLICAOF", "NO", "ONE")
        client("INCR", "count")
        leader.await_log("refused a Sentinel's order.*sentinel-.*-cmd")
        assert client("INCR", "count") == 2


@each_pairing((REDIS_8, 1))
def test_a_copy_that_cannot_begin_harms_neither_server(sources, nodes):
    redis, leader = sources.server(), leader_of(nodes)
    leader.call("INCR", "count")
    refused("data of its own", leader, "REPLICAOF", HOST, redis.port)
    leader.call("FLUSHALL")
    redis.call("ACL", "SETUSER", "default", "-psync")
    leader.call("REPLICAOF", HOST, redis.port)
    for node in nodes:
        await_info(node, master_port=redis.port)
        refused("NOMASTERLINK", node, "PSYNC", "?", -1)


@each_pairing((REDIS_8, 1))
def test_a_copy_that_is_behind_does_not_overwrite_its_primary(sources, nodes):
    redis, leader = sources.server(), leader_of(nodes)
    redis.call("INCR", "count")
    leader.call("REPLICAOF", HOST, redis.port)
    await_info(leader, master_link_status="up")
    redis.call("ACL", "SETUSER", "default", "-psync")
    redis.call("CLIENT", "KILL", "TYPE", "replica")
    await_info(leader, master_link_status="down")
    for node in nodes:
        with Client(node.port) as client:
            client("REPLCONF", "listening-port", redis.port)
            with pytest.raises(ReplyError, match="NOMASTERLINK"):
                client("PSYNC", "?", -1)


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_failed_copy_is_promoted_only_after_an_error(sources, nodes):
    redis = sources.server()
    redis.call("INCR", "count")
    leader = follow(nodes, redis)
    redis.call("ARSET", "array", 0, "x")
    await_info(leader, master_link_status="down")
    refused("the copy has failed", nodes[-1], "REPLICAOF", "NO", "ONE")
    refused("READONLY", leader, "INCR", "count")
    nodes[-1].call("REPLICAOF", "NO", "ONE")
    assert leader.call("INCR", "count") == 2


def test_a_redis_cluster_that_takes_writes_is_not_left(sources, server):
    master = sources.server("--cluster-enabled", "yes", "--cluster-port", free_port() + BUS_OFFSET)
    master.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_for(lambda: master.call("INCR", "count"), "the Redis Cluster")

    def write_at_info(request):
        if b"INFO" in request:
            master.call("INCR", "count")

    with intercepting(master.port, write_at_info) as url, Node(server) as node:
        relay = urlsplit(url)
        master.call("CONFIG", "SET", "cluster-announce-port", relay.port)
        refused("still takes writes", follow([node], relay, "CLUSTER"), "REPLICAOF", "NO", "ONE")


def test_a_promoted_node_refuses_to_follow_again(sources, nodes):
    redis = sources.server()
    node = follow(nodes, redis)
    node.call("REPLICAOF", "NO", "ONE")
    node.call("INCR", "count")
    refused("was promoted", kill_leader(nodes), "REPLICAOF", HOST, redis.port)
    with Client(node.port) as client:
        client("CLIENT", "SETNAME", "sentinel-01234567-cmd")
        client("MULTI")
        with pytest.raises(ReplyError, match="no orders from a Sentinel"):
            client("SLAVEOF", HOST, redis.port)
        with pytest.raises(ReplyError, match="EXECABORT"):
            client("EXEC")
    assert node.call("INCR", "count") == 2


@each_pairing((VALKEY_9, 1))
def test_a_redis_cluster_is_moved(sources, nodes, doctor):
    *masters, spare = sources.cluster(1)
    spare.call("CLUSTER", "REPLICATE", masters[0].call("CLUSTER", "MYID"))
    await_link(spare)
    ledger = Ledger(*masters)
    with ledger.running():
        ledger.advance()
        leader = follow(nodes, masters[0], "CLUSTER")
        kill_without_loss(masters[0], spare)
        masters[0] = spare
        ledger.point_at(*masters)
        await_listed(spare, leader)
        # The only address that the command named is gone.
        leader = kill_leader(nodes)
        await_link(leader)
        for master in masters:
            master.call("CLIENT", "PAUSE", 600_000, "WRITE")
        assert_equal(doctor, spare, leader)
        for master in masters:
            master.call("CLIENT", "UNPAUSE")
        with ledger.reporting_pause("in"):
            for master in masters:
                master.call("CLIENT", "PAUSE", 600_000, "WRITE")
            nodes[0].call("REPLICAOF", "NO", "ONE")
            ledger.point_at(leader)
    ledger.audit(leader)


@each_pairing((REDIS_8, 1))
def test_a_master_changes_only_its_slots_and_a_slot_move_ends_the_copy(sources, nodes):
    *masters, spare = sources.cluster(1)
    leader_of(nodes).call("SHARD", "INIT")
    leader = follow(nodes, spare, "CLUSTER")
    for master, bank in zip(masters, BANKS):
        master.call("FUNCTION", "LOAD", LIBRARY)
        master.call("SET", bank, 1)
    wait_for(lambda: leader.call("DBSIZE") == 3, "the keys")
    masters[0].call("FLUSHALL")
    wait_for(lambda: set(leader.call("KEYS", "*")) == set(BANKS[1:]), "the flush")
    assert masters[1].info()["sync_full"] == "1"
    await_link(leader)

    # No link leads to the target, so the copy sees only a DEL.
    slot, source_id, target_id = slot_of(BANKS[1]), masters[1].call("CLUSTER", "MYID"), spare.call("CLUSTER", "MYID")
    spare.call("CLUSTER", "SETSLOT", slot, "IMPORTING", source_id)
    masters[1].call("CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
    masters[1].call("MIGRATE", HOST, spare.port, BANKS[1], 0, 60_000)
    refused("may be incomplete", leader, "REPLICAOF", "NO", "ONE")
    wait_for(lambda: "slots are moving" in leader.info().get("master_link_error", ""), "the end of the copy")
    leader = kill_leader(nodes)
    refused("may be incomplete", leader, "REPLICAOF", "NO", "ONE")
    refused("READONLY", leader, "SET", "a", 1)
    wait_for(lambda: "slots are moving" in leader.info().get("master_link_error", ""), "the end of the next copy")
    for node in (spare, *masters):
        node.call("CLUSTER", "SETSLOT", slot, "NODE", target_id)
    follow(nodes, spare, "CLUSTER").call("REPLICAOF", "NO", "ONE")
    assert set(leader.call("KEYS", "*")) == set(BANKS[1:])
    assert leader.call("FCALL", "f", 0) == 7


@each_pairing()
def test_an_atomic_slot_move_ends_the_copy_of_a_strict_group(sources, nodes, reference):
    masters, leader = sources.cluster(), leader_of(nodes)
    leader.call("SHARD", "INIT")
    leader.call("SHARD", "MODE", "STRICT")
    masters[0].call("SET", BANKS[0], 1)
    follow(nodes, masters[0], "CLUSTER")
    slot = slot_of(BANKS[0])
    if reference is REDIS_8:
        masters[1].call("CLUSTER", "MIGRATION", "IMPORT", slot, slot)
    else:
        masters[0].call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", masters[1].call("CLUSTER", "MYID"))
    wait_for(lambda: "slots are moving" in leader.info().get("master_link_error", ""), "the end of the copy")
    refused("may be incomplete", leader, "REPLICAOF", "NO", "ONE")
    wait_for(lambda: all(f" {slot} " in it.call("CLUSTER", "NODES") for it in masters), "the end of the move")
    follow(nodes, masters[0], "CLUSTER").call("REPLICAOF", "NO", "ONE")
    assert leader.call("INCR", BANKS[0]) == 2


def test_a_server_without_cluster_mode_is_not_taken_for_an_empty_cluster(sources, nodes):
    redis, node = sources.server(), leader_of(nodes)
    node.call("REPLICAOF", HOST, redis.port, "CLUSTER")
    wait_for(lambda: "cluster support disabled" in node.info().get("master_link_error", ""), "the error")
    refused("may be incomplete", node, "REPLICAOF", "NO", "ONE")
    follow(nodes, redis).call("REPLICAOF", "NO", "ONE")
    assert node.call("INCR", "count") == 1


@each_pairing((REDIS_8, 1))
def test_a_service_with_renamed_commands_is_moved(sources, nodes, doctor):
    renames = ("--rename-command", "PSYNC", "xsync", "--rename-command", "SYNC", "", "--rename-command", "CONFIG", "")
    redis = sources.server(*renames)
    leader_of(nodes).call("CONFIG", "SET", "holdfast-psync-command", "xsync")
    if len(nodes) == 1:
        nodes[0].extra += ("--holdfast-psync-command", "xsync")
    ledger = Ledger(redis)
    with ledger.running():
        follow(nodes, redis)
        kill_copying_leader(nodes, redis)
        ledger.advance()
    redis.call("SET", "last", 1)
    wait_for(lambda: nodes[0].call("EXISTS", "last"), "the last write")
    nodes[0].call("REPLICAOF", "NO", "ONE")
    ledger.audit(nodes[0])
    assert_equal(doctor, redis, leader_of(nodes))


def test_the_primary_and_its_sentinels_see_the_replica_options(sources, nodes):
    redis = sources.server()
    leader_of(nodes).call("CONFIG", "SET", "replica-announce-ip", "localhost", "replica-announce-port", 1, "replica-announced", "no")
    await_info(follow(nodes, redis), slave_priority=0, replica_announced=0)
    assert redis.info()["slave0"].startswith("ip=localhost,port=1,")


def test_no_replica_or_export_gets_the_login_for_the_primary(sources, start_group, files, run, doctor):
    redis = sources.server("--user", "Mover", "on", ">Password", "+@all")
    redis.call("DEBUG", "POPULATE", 5000)
    nodes = start_group("--masteruser", "Mover", "--masterauth", "Password", "--holdfast-files-dir", files, size=1).nodes
    copy = follow(nodes, redis)
    with socket.create_connection((HOST, copy.port), timeout=60) as link, link.makefile("rb") as stream:
        link.sendall(b"SYNC\r\n")
        header = next(line for line in stream if line != b"\n")
        (files / "sync.rdb").write_bytes(stream.read(int(header[1:])))
        copy.call("CONFIG", "SET", "masterauth", "Password2")
        redis.call("SET", "last", 1)
        assert b"Password" not in b"".join(iter(stream.readline, b"last\r\n"))
    copy.call("HOLDFAST", "EXPORT", "export.rdb")
    await_info(copy, export_last_status="ok")
    for file in (files / "sync.rdb", files / "export.rdb"):
        assert not any(secret in file.read_bytes() for secret in (b"Mover", b"Password"))
        run(doctor, "check", file)
    assert sources.replica(copy).call("DBSIZE") == 5001
