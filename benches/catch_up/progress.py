"""How far a node has come. Callers: `away.py`, `join.py`."""

import time

import redis

_BEHIND_SECONDS_MAX = 0.5
_SAYING_SECONDS = 15


def seconds_to_catch_up(cluster, leader, node, seconds_max):
    """Waits until the node shows a write half a second after the leader has acknowledged it; None if it never does."""
    began = said = time.monotonic()
    with cluster.client(leader) as leading:
        while time.monotonic() < began + seconds_max:
            mark = leading.incr("mark")
            committed = leading.info("raft")["raft_committed_index"]
            time.sleep(_BEHIND_SECONDS_MAX)
            peer = leading.info("raft").get(f"raft_peer{node}")
            # Not asked sooner: the leader treats a follower differently at which somebody reads.
            if peer and peer["matched"] >= committed and _shows(cluster, node, mark):
                return time.monotonic() - began
            if time.monotonic() > said + _SAYING_SECONDS:
                said = time.monotonic()
                print(f"  after {said - began:.0f} s: {peer}", flush=True)
    return None


def _shows(cluster, node, mark):
    try:
        with cluster.client(node, single_connection_client=True, socket_timeout=_BEHIND_SECONDS_MAX) as client:
            client.execute_command("READONLY")
            return client.get("mark") == str(mark)
    except redis.RedisError:
        return False


def outcome(cluster, node, seconds):
    """In words: how long it took, and by which means."""
    snapshots = cluster.log(node).read_text().count("receiving a snapshot")
    return f"{'not caught up' if seconds is None else f'caught up in {seconds:.1f} s'}; snapshots sent to it: {snapshots}"
