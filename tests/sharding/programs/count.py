"""redis-py's RedisCluster at default settings. Arguments: the protocol, a key, and the ports."""

import select
import sys

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError

PAUSE_SECONDS = 0.02

protocol, key, *ports = sys.argv[1:]
client = RedisCluster(startup_nodes=[ClusterNode("127.0.0.1", int(port)) for port in ports], protocol=int(protocol))
assert client.mset_nonatomic({f"{key}:a": 1, f"{key}:b": 2})
assert client.pipeline().get(f"{key}:a").get(f"{key}:b").execute() == [b"1", b"2"]
assert client.eval("return redis.call('GET', KEYS[1])", 1, f"{key}:a") == b"1"
assert len(client.cluster_nodes()) == len(client.cluster_shards()[0]["nodes" if protocol == "2" else b"nodes"]) == len(ports)

last = acknowledged = failed = 0
while not select.select([sys.stdin], [], [], PAUSE_SECONDS)[0]:
    try:
        count = client.incr(key)
    except (RedisError, RedisClusterException):
        failed += 1
        continue
    assert count > last, f"{count} came after {last}"
    last, acknowledged = count, acknowledged + 1
print(acknowledged, failed)
