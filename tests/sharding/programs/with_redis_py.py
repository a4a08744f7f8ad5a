"""redis-py's RedisCluster at default settings. The argument is the protocol version."""

import contextlib
import sys
import threading

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError
from trial import (
    PAUSE_SECONDS,
    print_report,
    record_count,
    record_error,
    record_message,
    report_until_end_of_input,
    stopping,
    trial,
)

_ATTEMPTS_MAX = 5


def patiently(action):
    """A busy machine can cause an election at any time."""
    for _ in range(_ATTEMPTS_MAX):
        with contextlib.suppress(RedisError):
            return action()
    return action()


def check_commands():
    first, last = (f"{key}:other" for key in (trial.keys[0], trial.keys[-1]))
    assert client.mset_nonatomic({first: 1, last: 2})
    assert client.pipeline().get(first).get(last).execute() == [b"1", b"2"]
    assert client.eval("return redis.call('GET', KEYS[1])", 1, first) == b"1"
    assert set(client.scan_iter(f"{trial.name}*:other", count=5000)) == {first.encode(), last.encode()}
    members = [shard.get("nodes") or shard[b"nodes"] for shard in client.cluster_shards()]
    assert len(client.cluster_nodes()) == sum(map(len, members)) >= len(trial.ports)


def count(key):
    while not stopping.wait(PAUSE_SECONDS):
        try:
            record_count(key, client.incr(key))
        except (RedisError, RedisClusterException) as error:
            record_error(error)


def listen(next_message):
    while not stopping.wait(PAUSE_SECONDS):
        try:
            while message := next_message():
                if message["type"] in ("message", "smessage"):
                    record_message(message["data"])
        except (RedisError, RedisClusterException) as error:
            record_error(error)


tls = {"ssl": True, "ssl_ca_certs": trial.authority} if trial.authority else {}
nodes = [ClusterNode(trial.host, port) for port in trial.ports]
client = RedisCluster(startup_nodes=nodes, protocol=int(sys.argv[1]), **tls)
patiently(check_commands)
threads = [threading.Thread(target=count, args=(key,)) for key in trial.keys]
if trial.channel:
    plain, sharded = client.pubsub(), client.pubsub()
    plain.subscribe(trial.channel)
    sharded.ssubscribe(trial.channel)
    threads += [threading.Thread(target=listen, args=(it,)) for it in (plain.get_message, sharded.get_sharded_message)]
for thread in threads:
    thread.start()
report_until_end_of_input()
for thread in threads:
    thread.join()
print_report()
