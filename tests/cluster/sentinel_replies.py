"""What SENTINEL answers, field by field, as clients in the manner of go-redis read it.

They take each description for a map of texts, find other sentinels by `ip` and `port`, and pass over replicas whose
`flags` say that they are down.
"""

import redis

from nodes import eventually

_DOWN = {"s_down", "o_down", "disconnected"}


def every_node_describes_all(cluster):
    """In RESP2 and RESP3."""
    cluster.all_follow()
    leader, nodes = cluster.leader(), set(cluster.ports)
    for node in nodes:
        for protocol in (2, 3):
            with cluster.client(node, protocol=protocol) as client:
                assert _ask(client, "get-master-addr-by-name") == ["127.0.0.1", str(cluster.ports[leader])]
                masters = client.execute_command("SENTINEL", "masters")
                assert masters == [_ask(client, "master")]
                assert _flags(cluster, masters) == {leader: "master"}
                wanted = {"name": "mymaster", "num-slaves": "2", "num-other-sentinels": "2", "quorum": "2"}
                assert wanted.items() <= _fields(masters[0]).items(), masters
                assert _flags(cluster, _ask(client, "sentinels")) == dict.fromkeys(nodes - {node}, "sentinel")
                for word in ("replicas", "slaves"):
                    assert _flags(cluster, _ask(client, word)) == dict.fromkeys(nodes - {leader}, "slave")
                assert _quorum(client).startswith("OK 3 usable")


def dead_nodes_show_at_the_leader(cluster):
    """One as a replica that is down, two as the lack of a quorum."""
    leader = cluster.leader()
    first, second = (node for node in cluster.ports if node != leader)
    with cluster.client(leader) as client:
        cluster.kill(first)
        eventually(lambda: _DOWN & set(_flags(cluster, _ask(client, "replicas"))[first].split(",")))
        assert _flags(cluster, _ask(client, "replicas"))[second] == "slave"
        assert _quorum(client).startswith("OK")
        cluster.kill(second)
        eventually(lambda: _quorum(client).startswith("NOQUORUM"))
        assert _DOWN & set(_fields(_ask(client, "master"))["flags"].split(","))
    cluster.start(first)
    cluster.start(second)
    cluster.all_follow()


def _ask(client, word):
    # As two words, so that redis-py leaves the reply as it is.
    return client.execute_command("SENTINEL", word, "mymaster")


def _quorum(client):
    try:
        return _ask(client, "ckquorum")
    except redis.ResponseError as error:
        return str(error)


def _fields(description):
    fields = description if isinstance(description, dict) else dict(zip(description[::2], description[1::2], strict=True))
    assert all(isinstance(value, str) for value in fields.values()), fields
    return fields


def _flags(cluster, descriptions):
    """The flags of each node that is described, by its id."""
    nodes = {("127.0.0.1", str(port)): node for node, port in cluster.ports.items()}
    flags = {nodes[fields["ip"], fields["port"]]: fields["flags"] for fields in map(_fields, descriptions)}
    assert len(flags) == len(descriptions), descriptions
    return flags


CHECKS = [every_node_describes_all, dead_nodes_show_at_the_leader]
