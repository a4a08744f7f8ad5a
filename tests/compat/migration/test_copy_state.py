"""The state of a copy on every node, its abort, and the guards of the cut-over."""

import shutil
import subprocess

import pytest
from servers.group import STABLE, Node
from servers.polling import wait_for
from servers.process import free_port
from servers.references import REDIS_8
from servers.resp3 import ReplyError

from .deployments import (
    BANKS,
    HOST,
    Ledger,
    Sources,
    await_info,
    await_link,
    await_listed,
    fail_over,
    kill_leader,
    leader_of,
)

ACCEPT = ("CONFIG", "SET", "holdfast-accept-failover", "yes")
PROMOTE = ("REPLICAOF", "NO", "ONE")
ABORT = (*PROMOTE, "ABORT")
each_size = pytest.mark.parametrize("size", [1, 3])


@pytest.fixture
def size():
    return 1


@pytest.fixture
def sources(stack):
    return Sources(REDIS_8, stack)


@pytest.fixture
def nodes(server, size, stack, start_group):
    return start_group(*STABLE).nodes if size > 1 else [stack.enter_context(Node(server, options=STABLE))]


def await_state(nodes, state, **fields):
    for node in nodes:
        await_info(node, holdfast_copy_state=state, **fields)


def copy(nodes, source, *words):
    leader = leader_of(nodes)
    leader.call("REPLICAOF", HOST, source.port, *words)
    await_state(nodes, "complete", master_link_status="up", holdfast_copy_source=source.address)
    return leader


def cut_over(nodes, redis):
    leader = copy(nodes, redis)
    leader.call(*ACCEPT)
    fail_over(redis, leader)
    await_link(redis)
    return leader


def refused(text, server, *words):
    with pytest.raises(ReplyError, match=text) as caught:
        server.call(*words)
    return str(caught.value)


@each_size
def test_a_failed_first_sync_is_remembered_and_not_promoted_at_once(sources, nodes):
    redis = sources.server()
    redis.call("ARSET", "array", 0, "x")
    await_state(nodes, "none")
    leader_of(nodes).call("REPLICAOF", HOST, redis.port)
    await_state(nodes, "failed")
    assert "holdfast_copy_in_doubt" not in nodes[0].info()
    if len(nodes) > 1:
        # The next leader cannot find the failure again.
        redis.kill()
        kill_leader(nodes)
        await_state(nodes, "failed")
    refused("the copy has failed", leader_of(nodes), *PROMOTE)
    assert leader_of(nodes).call(*PROMOTE) == "OK"


@pytest.mark.parametrize("size", [3])
def test_the_next_leader_goes_on_skipping_and_every_node_names_the_missing_slots(sources, nodes):
    master = sources.cluster()[0]
    master.call("ARSET", BANKS[0], 0, "x")
    first = leader_of(nodes)
    first.call("CONFIG", "SET", "holdfast-import-skips-modules", "yes")
    copy(nodes, master)
    fields = {"master_missing_slots": "5461-16383", "holdfast_copy_skipped": 1}
    await_state(nodes, "complete", **fields)
    leader = kill_leader(nodes)
    master.call("SET", f"{BANKS[0]}later", 1)
    wait_for(lambda: leader.call("GET", f"{BANKS[0]}later"), "the copy to go on")
    await_state(nodes, "complete", **fields)
    leader.call(*PROMOTE)
    wait_for(lambda: leader.call("SAVE"), "a snapshot")
    kill_leader(nodes)
    await_state(nodes, "promoted", holdfast_copy_source=master.address, **fields)


@each_size
def test_the_copy_of_a_busy_redis_cluster_is_aborted(sources, nodes):
    masters = sources.cluster()
    masters[0].call("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 7 end)")
    ledger = Ledger(*masters)
    with ledger.running():
        ledger.advance()
        leader = copy(nodes, masters[0], "CLUSTER")
        await_state(nodes, "complete", holdfast_copy_of_cluster=1)
        assert nodes[-1].call(*ABORT) == "OK"
        ledger.advance()
    await_state(nodes, "none")
    assert (leader.call("DBSIZE"), leader.call("FUNCTION", "LIST")) == (0, [])
    copy(nodes, masters[0], "CLUSTER").call(*PROMOTE)
    ledger.audit(leader)


def test_an_abort_deletes_only_a_copy_that_nobody_follows(sources, nodes):
    redis, (node,) = sources.server(), nodes
    leader_of(nodes).call("INCR", "own")
    assert node.call(*ABORT) == "OK"
    node.call("REPLICAOF", HOST, free_port())
    await_state(nodes, "failed", holdfast_copy_in_doubt=1)
    refused("not a copy", node, *ABORT)
    node.call(*PROMOTE)
    await_state(nodes, "none")
    assert node.call("GETDEL", "own") == "1"

    redis.call("INCR", "count")
    replica = sources.replica(copy(nodes, redis))
    refused("replicas follow", node, *ABORT)
    replica.kill()
    wait_for(lambda: node.call(*ABORT), "the abort")
    assert kill_leader(nodes).call("DBSIZE") == 0
    await_state(nodes, "none")

    copy(nodes, redis).call(*PROMOTE)
    refused("has been promoted", kill_leader(nodes), *ABORT)
    assert node.call("GET", "count") == "1"


@each_size
def test_the_state_follows_the_cut_over_and_the_way_back(sources, nodes):
    redis = sources.server()
    redis.call("INCR", "count")
    leader = cut_over(nodes, redis)
    await_state(nodes, "promoted")
    assert "FLUSH" not in refused("data of its own", leader, "REPLICAOF", HOST, redis.port)
    fail_over(leader, redis)
    await_state(nodes, "complete", master_link_status="up")


@pytest.mark.parametrize("remedy", ["import", "no one"])
def test_an_emptied_holdfast_does_not_empty_redis(sources, nodes, files, remedy):
    redis, (node,) = sources.server(), nodes
    redis.call("INCR", "count")
    redis.call("SAVE")
    shutil.copyfile(redis.directory / "dump.rdb", files / "saved.rdb")
    cut_over(nodes, redis)
    node.kill()
    shutil.rmtree(node.directory)
    node.directory.mkdir()
    node.extra += ("--holdfast-files-dir", str(files))
    node.start()
    leader_of(nodes).call("INCR", "new")
    redis.await_log("another Holdfast group")
    assert redis.call("KEYS", "*") == ["count"]
    if remedy == "import":
        node.call("HOLDFAST", "IMPORT", "saved.rdb", "REPLACE")
    else:
        redis.call(*PROMOTE)
        redis.call("REPLICAOF", HOST, node.port)
    wait_for(lambda: redis.call("GET", "new"), "the full sync")


def test_a_cut_over_with_tls_leaves_a_primary(sources, server, files):
    certificate, key = str(files / "tls.crt"), str(files / "tls.key")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=test"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    tls = ("--tls-cert-file", certificate, "--tls-key-file", key, "--tls-ca-cert-file", certificate, "--tls-replication", "yes")
    node = Node(server, options=(*tls, "--holdfast-accept-failover", "yes"))
    own_port, redis_port = node.tls_port, node.tls_port + 1
    node.extra += ("--tls-port", str(own_port))
    redis = sources.server(*tls, "--tls-port", redis_port)
    with node:
        leader_of([node]).call("REPLICAOF", HOST, redis_port)
        wait_for(lambda: f"port={own_port},state=online" in redis.call("INFO", "replication"), "the TLS port to be listed")
        redis.call("FAILOVER", "TO", HOST, own_port)
        await_link(redis)
        assert node.call("INCR", "count") == 1


def test_redis_stays_the_primary_while_the_copy_exceeds_maxmemory(sources, nodes):
    redis = sources.server()
    node = copy(nodes, redis)
    node.call(*ACCEPT, "maxmemory", 1)
    fail_over(redis, node)
    node.await_log("the copy exceeds maxmemory")
    assert redis.call("INCR", "count") == 1


def test_a_former_primary_follows_without_the_values_of_modules_only_if_that_loss_is_accepted(sources, nodes):
    redis = sources.server()
    node = cut_over(nodes, redis)
    node.call("JSON.SET", "document", "$", "1")
    node.call("BF.ADD", "filter", "a")
    node.call("TS.ADD", "series", 1, 1)
    node.call("XADD", "stream", "IDMP", "producer", "id", "*", "f", "v")
    node.await_log("disconnecting a replica")
    assert redis.call("KEYS", "*") == []
    leader = kill_leader(nodes)
    for it in nodes:
        it.call("CONFIG", "SET", "holdfast-replica-allow-loss", "yes")
    await_listed(leader, redis)
    await_link(redis)
    assert redis.call("KEYS", "*") == ["stream"]
    assert dict(redis.call("XINFO", "STREAM", "stream"))["iids-tracked"] == 1
    refused("lacks data", node, "FAILOVER", "TO", HOST, redis.port)
