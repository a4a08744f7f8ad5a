"""Clients of a node that follows see one server: what it tells of their commands is as if it had run them itself."""

import socket

import redis

from nodes import eventually


def a_follower_counts_what_its_clients_did(cluster):
    """INFO and SLOWLOG know commands that ran at the leader, those of transactions and scripts, too, and their errors."""
    with cluster.client(cluster.follower(), db=3) as client:
        client.config_resetstat()
        client.config_set("slowlog-log-slower-than", 0)
        client.slowlog_reset()
        client.pipeline().set("counted", 1).incr("counted").execute()
        client.eval("return redis.call('SET', KEYS[1], 1)", 1, "counted")
        _refused(client, "WRONGTYPE", "LPUSH", "counted", 1)
        calls = client.info("commandstats")
        assert [calls[f"cmdstat_{name}"]["calls"] for name in ("set", "incrby", "eval", "exec")] == [2, 1, 1, 1], calls
        assert calls["cmdstat_lpush"]["failed_calls"] == 1, calls
        assert client.info("errorstats")["errorstat_WRONGTYPE"]["count"] == 1
        slow = [entry["command"] for entry in client.slowlog_get(20)]
        assert b"INCRBY counted 1" in slow and b"LPUSH counted 1" in slow, slow
        client.config_set("slowlog-log-slower-than", 10_000)


def a_follower_tells_what_only_the_leader_counts(cluster):
    """INFO shows expired keys and cached ones to a client that uses the data, in its place in a pipeline."""
    with cluster.client(cluster.follower()) as client:
        client.get("brief")
        before = client.info("stats")
        client.set("brief", 1, px=1)
        eventually(lambda: client.info("stats")["expired_keys"] > before["expired_keys"])
        client.execute_command("CLIENT", "TRACKING", "ON")
        first, _, second = client.pipeline(transaction=False).info().get("brief").info().execute()
        assert second["tracking_total_keys"] == first["tracking_total_keys"] + 1, (first, second)
        client.execute_command("CLIENT", "TRACKING", "OFF")


def a_monitor_sees_both_nodes(cluster):
    """MONITOR at a follower shows what runs there and what runs at the leader."""
    follower = cluster.follower()
    with cluster.client(follower) as client, client.monitor() as monitor:
        client.pipeline().set("watched", 1).execute()
        client.echo("here")
        seen = []
        while "ECHO here" not in seen:
            seen.append(monitor.next_command()["command"])
    of_client = [command for command in seen if not command.startswith("CLIENT ")]
    assert of_client == ["MULTI", "SET watched 1", "EXEC", "ECHO here"], seen


def a_pause_is_one_of_the_data(cluster):
    """CLIENT PAUSE at a follower holds the writes of all nodes; scripts that only read go on."""
    leader = cluster.leader()
    with cluster.client(cluster.follower()) as one, cluster.client(leader) as other:
        read_only = one.script_load("#!lua flags=no-writes\nreturn 7")
        one.client_pause(60_000, all=False)
        assert one.evalsha(read_only, 0) == 7
        link = socket.create_connection(("127.0.0.1", cluster.ports[leader]), timeout=15)
        link.sendall(b"SET paused 1\r\n")
        eventually(lambda: other.info("clients")["blocked_clients"] == 1)
        assert one.get("paused") is None
        one.client_unpause()
        assert link.recv(100) == b"+OK\r\n"


def the_leader_objects_to_what_is_queued(cluster):
    """MULTI at a follower refuses what the leader has no memory for, when the client says it."""
    with cluster.client(cluster.follower()) as one, cluster.client(cluster.leader()) as other:
        other.config_set("maxmemory", 1)
        one.execute_command("MULTI")
        _refused(one, "OUTOFMEMORY", "SET", "queued", 1)
        _refused(one, "EXECABORT", "EXEC")
        other.config_set("maxmemory", 0)
        assert one.get("queued") is None


def a_user_with_few_rights(cluster):
    """What nodes say to each other for a client needs no rights of its user; a new user is known to who made it."""
    with cluster.client(cluster.follower(), db=5) as client:
        client.execute_command("ACL", "SETUSER", "few", "on", ">secret", "~*", "+get", "+set", "+multi", "+exec")
        client.execute_command("AUTH", "few", "secret")
        assert client.execute_command("SET", "mine", 1)
        assert client.pipeline().get("mine").execute() == ["1"]


def a_redis_replica_of_a_follower(cluster):
    """SYNC at a follower is served by the leader: a snapshot, and then every change."""
    with cluster.client(cluster.leader()) as writer:
        link = socket.create_connection(("127.0.0.1", cluster.ports[cluster.follower()]), timeout=15)
        link.sendall(b"SYNC\r\n")
        stream = link.makefile("rb")
        while not (head := stream.readline()).startswith(b"$"):
            assert head == b"\n", head
        assert stream.read(int(head[1:])).startswith(b"REDIS")
        writer.set("streamed", 1)
        while stream.readline() != b"streamed\r\n":
            pass
        link.sendall(b"REPLCONF ACK 1\r\n")


def a_reset_keeps_the_connection(cluster):
    """RESET ends subscriptions and caching at the leader, and nothing else."""
    with cluster.client(cluster.follower()) as client:
        client.execute_command("CLIENT", "TRACKING", "ON", "BCAST")
        client.execute_command("RESET")
        assert client.execute_command("CLIENT", "GETREDIR") == -1
        assert client.set("after", 1)


def caches_are_told_on_another_connection(cluster):
    """CLIENT TRACKING REDIRECT names a client of the follower that has never needed the leader."""
    follower = cluster.follower()
    with socket.create_connection(("127.0.0.1", cluster.ports[follower]), timeout=5) as told, cluster.client(follower) as client:
        told.sendall(b"HELLO 3\r\nCLIENT ID\r\n")
        greeting = b""
        while not greeting.rpartition(b":")[2].endswith(b"\r\n"):
            greeting += told.recv(4096)
        receiver = int(greeting.rpartition(b":")[2])
        turning_on = client.pipeline()
        turning_on.execute_command("CLIENT", "TRACKING", "ON", "REDIRECT", receiver)
        assert all(turning_on.execute())
        client.get("cached elsewhere")
        client.set("cached elsewhere", 1)
        message = b""
        while not message.endswith(b"cached elsewhere\r\n"):
            message += told.recv(4096)
        assert message.startswith(b">2\r\n$10\r\ninvalidate\r\n"), message


def a_follower_evicts_nothing(cluster):
    """Only the leader's `maxmemory` removes keys: a follower that did would differ from the others."""
    with cluster.client(cluster.follower()) as client:
        client.set("kept", 1)
        before = client.info("stats")["evicted_keys"]
        client.execute_command("CONFIG", "SET-LOCAL", "maxmemory-policy", "allkeys-random", "maxmemory", 1)
        evicted = client.info("stats")["evicted_keys"] - before
        client.config_set("maxmemory-policy", "noeviction", "maxmemory", 0)
        assert evicted == 0, evicted


def _refused(client, code, *words):
    """The command must be answered with this error."""
    try:
        client.execute_command(*words)
    except redis.RedisError as error:
        assert code in f"{type(error).__name__} {error}".upper(), error
        return
    raise AssertionError(f"{words} was not refused")


CHECKS = [
    a_follower_counts_what_its_clients_did,
    a_follower_tells_what_only_the_leader_counts,
    a_monitor_sees_both_nodes,
    a_pause_is_one_of_the_data,
    the_leader_objects_to_what_is_queued,
    a_follower_evicts_nothing,
    a_user_with_few_rights,
    a_redis_replica_of_a_follower,
    a_reset_keeps_the_connection,
    caches_are_told_on_another_connection,
]
