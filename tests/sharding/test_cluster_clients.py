"""Unmodified cluster clients at default settings, while slots move and with a shard down.

redis-py, ioredis, node-redis and valkey-glide each increment counters all the while. No acknowledged increment may be
lost, and each client must find a new owner by itself. redis-cli and redis-benchmark must work as well.
"""

import itertools
import time

from servers.group import STABLE
from servers.imports import importing_from
from servers.shards import SLOTS_COUNT, WAIT_SECONDS_MAX, Deployment, slot_of_tag

from .libraries import HOST_NAME, TAGS, Libraries, check_undisturbed
from .redis_tools import await_cli, await_cluster_check, benchmark

with importing_from("compat/skipped"):
    from secured import Certificates

# No leader is killed, so a busy machine should not cause elections either.
STEADY = ("--wal-segment-bytes", "4mb", *STABLE, "--holdfast-heartbeat-interval-ms", "300")
CHANNEL = f"news:{{{TAGS[-1]}}}"


def test_clients_follow_as_shards_are_added_lost_and_removed(start_deployment):
    deployment = start_deployment(3, *STEADY)
    deployment.set_mode("strict")
    deployment.call_by_key("DEBUG", "POPULATE", 30_000)
    ids = [1, *grow(deployment)]
    use_redis_tools(deployment, ids)
    lose_a_shard(deployment, deployment.groups[1], ids[1])
    shrink(deployment, ids[2])


def test_clients_follow_by_host_name_and_tls_port(server, files):
    """The certificate covers only the host name, so a client can follow its keys in no other way."""
    names = ("--cluster-announce-hostname", HOST_NAME, "--cluster-preferred-endpoint-type", "hostname")
    certificates = Certificates(files)
    tls = (*certificates.options(), "--tls-cluster", "yes", "--tls-auth-clients", "no")
    with Deployment(server, 2, options=(*STEADY, *names), tls=tls) as deployment:
        deployment.set_mode("strict")
        before = terms(deployment)
        with Libraries(deployment, "TLS", CHANNEL, certificates.authority) as libraries:
            libraries.await_progress()
            ids = deployment.add(deployment.groups[1:])
            assert set(owners(deployment).values()) == {1, *ids}
            libraries.await_progress()
            check_messages(deployment, libraries, deployment.groups, "after")
            finish_without_faults(deployment, libraries, before)


def terms(deployment):
    """Changes with every election."""
    return [group.leader().info()["raft_term"] for group in deployment.groups]


def owners(deployment):
    """The shard of each hash tag."""
    ranges = deployment.await_plans()["slots"]
    return {tag: next(it["shard"] for it in ranges if it["first"] <= slot_of_tag(tag) <= it["last"]) for tag in TAGS}


def finish_without_faults(deployment, libraries, terms_before):
    reports = libraries.finish()
    if terms(deployment) == terms_before:
        check_undisturbed(reports)
    else:
        print("a leader has changed by itself, so errors and retries are legal")


def check_messages(deployment, libraries, groups, stage):
    """Subscribers hear what is published at any shard, and on their shard channel."""
    for number, group in enumerate(groups):
        message = f"{stage} from group {number}"
        libraries.await_heard(message, lambda *words, group=group: group.nodes[-1].call("PUBLISH", *words))
    libraries.await_heard(f"{stage} in the shard", lambda *words: deployment.call_by_key("SPUBLISH", *words))


def grow(deployment):
    """Clients that know one shard follow their keys to two new ones, and then to each shard in turn."""
    before = terms(deployment)
    with Libraries(deployment, "growing", CHANNEL) as libraries:
        libraries.await_progress()
        check_messages(deployment, libraries, deployment.groups[:1], "before")
        ids = deployment.add(deployment.groups[1:])
        assert set(owners(deployment).values()) == {1, *ids}
        libraries.await_progress()
        check_messages(deployment, libraries, deployment.groups, "after")
        for target in (*ids, 1):
            for tag in TAGS[1::2]:
                deployment.move_slot(tag, target)
            assert {owners(deployment)[tag] for tag in TAGS[1::2]} == {target}
            libraries.await_progress()
        check_messages(deployment, libraries, deployment.groups, "back")
        finish_without_faults(deployment, libraries, before)
    return ids


def use_redis_tools(deployment, ids):
    """redis-cli works from every node, and redis-benchmark runs to its end while a tenth of the slots keeps moving."""
    deployment.await_no_failed_node(deployment.groups)
    for node, tag in zip(deployment.nodes, itertools.cycle(TAGS)):
        await_cli(node, ("-c", "SET", tag, node.address), "OK")
        await_cli(deployment.nodes[0], ("-c", "GET", tag), node.address)
    await_cluster_check(deployment.nodes[-1], 3)
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    with benchmark(deployment.nodes[0], 3) as is_running:
        for moves_count, target in enumerate(itertools.cycle(reversed(ids)), 1):
            deployment.shard("MOVE", 0, SLOTS_COUNT // 10, target)
            deployment.await_plans()
            if target == 1 and (not is_running() or time.monotonic() > deadline):
                print(f"redis-benchmark ran during {moves_count} moves")
                break


def lose_a_shard(deployment, group, shard):
    """The other shards go on, for running clients. The lost one returns with all its data."""
    surviving = [tag for tag, owner in owners(deployment).items() if owner != shard]
    assert 0 < len(surviving) < len(TAGS)
    with Libraries(deployment, "a shard lost") as libraries:
        libraries.await_progress()
        group.kill()
        await_cli(deployment.nodes[0], ("CLUSTER", "NODES"), "master,fail")
        await_cli(deployment.nodes[0], ("CLUSTER", "INFO"), "cluster_state:ok")
        libraries.await_progress(surviving)
        group.start()
        libraries.await_progress()
        libraries.finish()


def shrink(deployment, shard):
    """The last shard is removed under the clients. Afterwards, its nodes are not needed."""
    deployment.await_no_failed_node(deployment.groups)
    assert shard in owners(deployment).values()
    before = terms(deployment)
    with Libraries(deployment, "shrinking") as libraries:
        libraries.await_progress()
        deployment.shard("REMOVE", shard)
        deployment.await_no_failed_node(deployment.groups[:-1])
        assert shard not in owners(deployment).values()
        libraries.await_progress()
        finish_without_faults(deployment, libraries, before)
    deployment.groups[-1].kill()
    await_cluster_check(deployment.nodes[0], 2)
    with Libraries(deployment, "two shards") as libraries:
        libraries.await_progress()
        libraries.finish()
