"""Copies of data directories stay apart from their originals, and nodes can still move."""

import re
import shutil

import pytest
from servers.group import Group, Node
from servers.polling import wait_for
from servers.resp3 import ReplyError

COPY_FILE = "copy-of-cluster"


@pytest.fixture
def copy_of(server, stack):
    """Returns a group at other ports, on copies of the directories of a group whose nodes are stopped for that."""

    def copy(group, first_number, *options):
        group.kill()
        copies = Group(server, range(first_number, first_number + len(group.nodes)), options)
        stack.callback(copies.__exit__, None)
        for original, node in zip(group.nodes, copies.nodes, strict=True):
            shutil.copytree(original.directory, node.directory, dirs_exist_ok=True)
        return copies

    return copy


def ports_in_slots(node):
    return {owner[1] for _, _, *owners in node.call("CLUSTER", "SLOTS") for owner in owners}


def error_of(node, *words):
    with pytest.raises(ReplyError) as refusal:
        node.call(*words)
    return str(refusal.value)


def test_copies_of_all_disks_become_a_database_of_their_own(cluster, copy_of):
    cluster.leader().call("SET", "balance", 100)
    staging = copy_of(cluster, 3)
    cluster.start()
    staging.start()
    staging.followers()[0].call("FLUSHALL")
    assert cluster.leader().call("GET", "balance") == "100"
    assert all((it.directory / COPY_FILE).exists() for it in staging.nodes)
    assert not any((it.directory / COPY_FILE).exists() for it in cluster.nodes)


def test_a_forced_copy_and_the_nodes_that_join_it_are_marked(start_group, copy_of):
    options = ("--holdfast-self-repair", "yes")
    original = start_group(*options)
    original.leader().call("SET", "balance", 100)
    assert original.leader().call("WAIT", 2, 0) == 2
    staging = copy_of(original, 3, *options)
    staging.nodes[0].extra += ("--force-new-cluster",)
    for node in staging.nodes[1:]:
        shutil.rmtree(node.directory)
        node.directory.mkdir()
    original.start()
    staging.start()
    wait_for(lambda: all((it.directory / COPY_FILE).exists() for it in staging.nodes), "the marks")
    assert wait_for(lambda: staging.nodes[2].call("GET", "balance"), "the data") == "100"


def test_a_copy_names_no_node_of_the_original(cluster, copy_of):
    copy = copy_of(cluster, 3).nodes[0]
    copy.start()
    replicas = wait_for(lambda: copy.call("SENTINEL", "REPLICAS", "mymaster"), "the replicas")
    assert {int(it["port"]) for it in replicas} <= {copy.port + offset for offset in range(3)}


def test_a_copy_stays_out_while_its_original_is_down(cluster, copy_of):
    cluster.leader().call("SET", "balance", 100)
    copy = copy_of(cluster, 3).nodes[2]
    for node in (*cluster.nodes[:2], copy):
        node.start()
    copy.await_log("names no address that the node at .* knows")
    assert re.search("CLUSTERDOWN|LOADING", error_of(copy, "FLUSHALL"))
    assert wait_for(lambda: cluster.nodes[0].call("GET", "balance"), "a read") == "100"


def test_a_copy_whose_list_names_the_original_stops_even_once_that_is_down(cluster, copy_of, server, stack):
    copied = copy_of(cluster, 3).nodes[0]
    cluster.start()
    copy = Node(server, 3, directory=copied.directory)
    stack.callback(copy.kill)
    copy.join([copy, *cluster.nodes[1:]])
    for _ in ("beside the original", "without it"):
        copy.launch()
        assert copy.process.wait(60) == 1
        assert "give the copy a list of its own" in copy.log_tail()
        cluster.nodes[0].kill()


def test_the_leftover_of_a_move_does_not_displace_the_moved_node(start_group, server, stack):
    group = start_group()
    leader, (witness, old) = group.leader(), group.followers()
    old.stop()
    moved = Node(server, 3)
    stack.callback(moved.kill)
    shutil.copytree(old.directory, moved.directory, dirs_exist_ok=True)
    moved.join([moved if it is old else it for it in group.nodes])
    moved.start()
    wait_for(lambda: moved.address in str(witness.call("RAFT", "STATUS")), "the new address")
    assert wait_for(lambda: witness.call("SET", "balance", 100), "a write") == "OK"
    witness.stop()
    assert wait_for(lambda: leader.call("SET", "balance", 150), "a write without the witness") == "OK"
    leader.kill()
    moved.kill()

    old.start()
    witness.start()
    old.await_log("no quorum: .* leftover copy")
    assert not re.search("--rejoin|force|Lost quorum", old.log_path.read_text())
    moved.start()
    assert wait_for(lambda: witness.call("GET", "balance"), "a read") == "150"
    assert not (moved.directory / COPY_FILE).exists()


def test_names_in_place_of_ips_need_two_steps(start_group):
    group = start_group()
    node = group.followers()[0]
    by_ip = node.extra
    listed = by_ip[by_ip.index("--cluster") + 1]

    def restart_with(new_list):
        node.stop()
        node.extra = tuple(new_list if it == listed else it for it in by_ip)
        node.start()

    restart_with(listed.replace("127.0.0.1", "localhost"))
    node.await_log("names no address that the node at .* knows")
    assert "CLUSTERDOWN" in wait_for(lambda: "LOADING" not in (it := error_of(node, "SET", "k", 1)) and it, "a refusal")
    restart_with(listed.replace(node.address, f"localhost:{node.port}"))
    assert wait_for(lambda: node.call("SET", "k", 1), "a write through the node") == "OK"


def test_the_copy_of_a_shard_takes_no_slots_and_names_no_original(start_deployment, copy_of):
    shards = start_deployment(2, size=1)
    shards.join_all()
    first, second = shards.groups
    copy = copy_of(second, 2)
    second.start()
    copy.start()
    wait_for((copy.nodes[0].directory / COPY_FILE).exists, "the mark")
    second.kill()
    copy.nodes[0].await_log("another shard has no reachable leader.*COPY")
    assert ports_in_slots(copy.leader()) == {0, copy.nodes[0].port}
    assert "CLUSTERDOWN" in error_of(copy.leader(), "SET", "{b}balance", 0)
    assert ports_in_slots(first.leader()) == {it.port for it in shards.nodes}
    assert "is a copy" in error_of(first.leader(), "SHARD", "ADD", copy.nodes[0].address)


def test_a_whole_shard_moves(start_deployment, copy_of):
    shards = start_deployment(2, size=1)
    shards.join_all()
    shards.call_by_key("SET", "{a}balance", 100)
    first, second = shards.groups
    moved = copy_of(second, 2)
    moved.start()
    moved.nodes[0].await_log("another shard has no reachable leader.*COPY")
    assert shards.shard("ADD", moved.nodes[0].address, "NOREBALANCE") == [2]
    expected = {first.nodes[0].port, moved.nodes[0].port}
    wait_for(lambda: ports_in_slots(first.leader()) == ports_in_slots(moved.leader()) == expected, "the new address")
    assert moved.leader().call("GET", "{a}balance") == "100"


def test_a_clone_of_all_shards_with_its_own_secret_is_joined_by_shard_add(start_deployment, copy_of):
    shards = start_deployment(2, size=1)
    shards.join_all()
    options = ("--cluster-secret", "staging")
    clones = [copy_of(group, 2 + number, *options) for number, group in enumerate(shards.groups)]
    for group in (*shards.groups, *clones):
        group.start()
    one, other = (it.leader() for it in clones)
    assert wait_for(lambda: one.call("SHARD", "ADD", other.address, "NOREBALANCE"), "SHARD ADD") == [2]
    wait_for(lambda: ports_in_slots(one) == ports_in_slots(other) == {one.port, other.port}, "the clone's addresses")
    assert ports_in_slots(shards.nodes[0]) == {it.port for it in shards.nodes}


@pytest.mark.parametrize("secret", ["shards", "another"])
def test_the_slot_map_drops_an_address_at_which_another_group_answers(start_deployment, server, stack, secret):
    shards = start_deployment(2, size=1)
    shards.join_all()
    ours, lost = shards.nodes
    lost.kill()
    foreign = stack.enter_context(Group(server, [1], ("--cluster-secret", secret)))
    wait_for(lambda: ports_in_slots(ours) == {ours.port, 0}, "the address to go")
    assert ":0@0 master,fail,noaddr" in ours.call("CLUSTER", "NODES")
    foreign.kill()
    lost.start()
    wait_for(lambda: ports_in_slots(ours) == {ours.port, lost.port}, "the address to return")
