"""What an operator watches during a change: `/ready`, and the events of the status page."""

import json
import os

import pytest
from servers import web
from servers.shards import Deployment, Node, wait_for

READY = "ready\n"


def with_http(deployment: Deployment) -> Deployment:
    for node in deployment.nodes:
        node.enable_http()
    return deployment


def get(node: Node, path: str) -> str:
    return web.fetch(node.http_port, path).text


def await_answer(node: Node, start: str, path: str = "/ready") -> None:
    wait_for(lambda: get(node, path).startswith(start), f"{start!r} from {path}")


# The rate limit stands in for a large snapshot.
BY_SNAPSHOT = ("--holdfast-lagging-log-bytes-max", "1mb", "--holdfast-transfer-rate-limit", "1mb")


@pytest.mark.parametrize("options", [(), BY_SNAPSHOT], ids=["log", "snapshot"])
def test_catching_up(server, options):
    """A restarted follower has all that it missed by the time it is first ready."""
    with with_http(Deployment(server, 1, options=("--wal-segment-bytes", "1mb", *options))) as deployment:
        for node in deployment.nodes:
            await_answer(node, READY, "/ready?voter")
        [group] = deployment.groups
        leader = group.leader()
        late = next(node for node in group.nodes if node is not leader)
        late.kill()
        for part in range(3):
            for number in range(20):
                deployment.call_by_key("SET", f"{part}:{number}", os.urandom(50_000).hex())
            wait_for(lambda: leader.call("SAVE"), "a snapshot")
        committed = int(leader.info()["raft_committed_index"])
        late.start()
        answers = set()
        wait_for(lambda: answers.add(get(late, "/ready")) or READY in answers, "the follower to be ready")
        assert int(late.info()["raft_applied_index"]) >= committed
        assert ("catching-up: the node is receiving a snapshot\n" in answers) == bool(options), answers


def test_learner(server):
    with with_http(Deployment(server, 1)) as deployment:
        first, _, third = deployment.nodes
        await_answer(third, READY, "/ready?voter")
        wait_for(lambda: first.call("RAFT", "REMOVE", 3), "the removal")
        third.kill()
        third.extra += ("--rejoin",)
        third.start()
        assert get(third, "/ready") != READY
        wait_for(lambda: first.call("RAFT", "ADD", 3, third.member_address), "the learner")
        await_answer(third, READY)
        await_answer(third, "learner: ", "/ready?voter")
        await_answer(third, "learner: ", "/ready?timeout=5s&voter=")
        wait_for(lambda: first.call("RAFT", "PROMOTE", 3), "the promotion")
        await_answer(third, READY, "/ready?voter")


def await_event(nodes: list[Node], text: str) -> None:
    def has_event(node: Node) -> bool:
        return any(text in event["text"] for event in json.loads(get(node, "/status.json"))["report"]["events"])

    wait_for(lambda: all(map(has_event, nodes)), f"the event {text!r}")


def test_shard_events(server):
    with with_http(Deployment(server, 2)) as deployment:
        first, second = deployment.groups
        for group in deployment.groups:
            leader = group.leader()
            await_event([leader], "leads in term")
            await_event([node for node in group.nodes if node is not leader], "ready to accept commands")
        deployment.set_mode("strict")
        deployment.add([second], "NOREBALANCE")
        await_event(deployment.nodes, "shard 2 has joined")
        deployment.shard("MOVE", 0, 99, 2)
        await_event(deployment.nodes, "100 slots moved from shard 1 to shard 2")
        deployment.await_plans()

        # Slots do not move between shards whose users differ.
        second.leader().call("ACL", "SETUSER", "only-here")
        source = first.leader()
        deployment.shard("MOVE", 100, 100, 2)
        await_event([source], "a slot move to shard 2 failed")
        await_event(first.nodes, "the move plan of shard 1 has failed")
        second.leader().call("ACL", "DELUSER", "only-here")

        deployment.shard("REMOVE", 2)
        await_event(first.nodes, "100 slots moved from shard 2 to shard 1")
        await_event(first.nodes, "shard 2 has left")
