"""Checks that clients of every node can block, subscribe, run transactions and read sessions, whichever version leads."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from servers.polling import WAIT_SECONDS_MAX, wait_for

from .members import IDS

ATTEMPTS_MAX = 5


def check_forwarding(cluster):
    for _ in range(ATTEMPTS_MAX):
        term = current_term(cluster)
        try:
            return check_all_nodes(cluster)
        except (AssertionError, pytest.fail.Exception, redis.RedisError, TimeoutError):
            # On a busy machine an election may happen by itself, and may disconnect a subscriber.
            if current_term(cluster) == term:
                raise
    raise AssertionError("the cluster keeps electing leaders")


def current_term(cluster):
    return max(int(cluster.client(node).info()["raft_term"]) for node in IDS)


def check_all_nodes(cluster):
    for node in IDS:
        ports = cluster.port(node), cluster.port(node % len(IDS) + 1)
        client, other = (
            redis.Redis("127.0.0.1", port, decode_responses=True, socket_timeout=WAIT_SECONDS_MAX) for port in ports
        )
        with client, other:
            for check in (check_blocking, check_subscription, check_transaction, check_pipeline, check_session):
                other.delete("key")
                check(client, other)


def check_blocking(client, other):
    with ThreadPoolExecutor(1) as pool:
        popped = pool.submit(client.blpop, ["key"], WAIT_SECONDS_MAX // 2)
        wait_for(lambda: popped.done() or client.info("clients")["blocked_clients"] > 0, "BLPOP to block")
        other.rpush("key", "job")
        assert popped.result() == ("key", "job")
    assert client.blpop(["key"], 0.01) is None


def check_subscription(client, other):
    with client.pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=WAIT_SECONDS_MAX)["type"] == "subscribe"
        assert other.publish("news", "text") >= 1
        assert subscriber.get_message(timeout=WAIT_SECONDS_MAX)["data"] == "text"


def check_transaction(client, other):
    with client.pipeline() as transaction:
        transaction.watch("key")
        other.set("key", 5)
        transaction.multi()
        transaction.incr("key")
        with pytest.raises(redis.WatchError):
            transaction.execute()
        assert transaction.incr("key").get("key").execute() == [6, "6"]


def check_pipeline(client, _):
    with client.pipeline(transaction=False) as pipeline:
        for _ in range(100):
            pipeline.incr("key")
        assert pipeline.execute() == list(range(1, 101))


def check_session(client: redis.Redis, other: redis.Redis) -> None:
    with client.client() as reader:
        reader.execute_command("READONLY", "LINEARIZABLE")
        for number in range(10):
            other.set("key", number, ex=3600 if number % 2 else None)
            assert reader.get("key") == str(number)
        assert other.pttl("key") >= reader.pttl("key") > 0
        other.pexpire("key", 20)
        wait_for(lambda: reader.get("key") is None, "the session to expire")
        assert other.get("key") is None
