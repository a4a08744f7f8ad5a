"""Copies on other servers: replicas of and for Redis, three nodes, a new node, and MIGRATE."""

import contextlib
import time
from collections.abc import Callable, Iterator

from servers.group import STABLE, Group, Node
from servers.polling import wait_for
from servers.resp3 import parse_info

from ..commands import VALUE, Command, bulk, mixed_writes, names, pack, text
from ..pipe import Pipe
from ..steps import Repeat
from ..table import SMALL, Measure, Row, Scale, Section, Sections
from ..testbed import System, Testbed, micros_of

_PIPELINE_DEPTH = 250


def sections(scale: Scale) -> Sections:
    n = scale(300_000)
    table = [
        Row("full sync to a Redis replica, primary", _sending),
        Row("full sync from Redis, replica", _receiving),
        Row("following Redis, replica", _following(scale(200))),
    ]
    yield Section("replication", n, table, lambda: mixed_writes(n))
    joining = [Row("full sync to a new node, both sides", _joining)]
    yield Section("replication", n, joining, lambda: mixed_writes(n), start=_three_nodes)
    yield _on_three_nodes(scale)
    for size in (SMALL, scale(100_000)):
        yield _migrate(size)


def _attach(replica: Node, primary: Node) -> tuple[float, float]:
    """The costs of a full sync for the primary and for the replica, until the replica has the data on disk."""

    def is_saving(node: Node) -> bool:
        fields = parse_info(node.call("INFO", "persistence"))
        jobs = ("aof_rewrite_in_progress", "aof_rewrite_scheduled", "rdb_bgsave_in_progress")
        return any(fields[job] != "0" for job in jobs)

    before = micros_of([primary]), micros_of([replica])
    replica.call("REPLICAOF", "127.0.0.1", primary.port)
    wait_for(lambda: "master_link_status:up" in replica.call("INFO", "replication"), "the sync", pause_seconds=0.1)
    wait_for(lambda: not is_saving(replica) and not is_saving(primary), "the rewrite", pause_seconds=0.1)
    costs = micros_of([primary]) - before[0], micros_of([replica]) - before[1]
    if replica.call("DBSIZE") != primary.call("DBSIZE"):
        raise RuntimeError("the replica lacks keys")
    return costs


@contextlib.contextmanager
def _spare(bed: Testbed, system: System) -> Iterator[Node]:
    node = bed.start_node(system=system)
    try:
        yield node
    finally:
        node.kill()


def _peer_of(bed: Testbed) -> Testbed:
    """Holdfast replicates with Redis, and a peer with its own kind."""
    return bed.redis if bed.system is System.HOLDFAST else bed


def _sending(bed: Testbed) -> float:
    with _spare(bed, _peer_of(bed).system) as replica:
        return _attach(replica, bed.nodes[0])[0]


def _receiving(bed: Testbed) -> float:
    with _spare(bed, bed.system) as replica:
        return _attach(replica, _peer_of(bed).nodes[0])[1]


def _following(pipelines_count: int) -> Measure:
    def measure(bed: Testbed) -> float:
        primary, writes = _peer_of(bed), pack(f"HINCRBY {key} visits 1" for key in names("h:", _PIPELINE_DEPTH))
        with _spare(bed, bed.system) as replica:
            _attach(replica, primary.nodes[0])
            primary.new_errors()  # A handshake may try what the primary lacks.
            before = micros_of([replica])
            for _ in range(pipelines_count):
                primary.client.pump(writes)
            _await_replicas(primary.client, 1)
            primary.require_no_errors()
            return (micros_of([replica]) - before) / (pipelines_count * _PIPELINE_DEPTH)

    return measure


def _await_replicas(client: Pipe, count: int) -> None:
    client.command("SET", "last", 1)
    if int(client.command("WAIT", count, 60_000)) < count:
        raise RuntimeError("a replica lags")


def _three_nodes(bed: Testbed) -> None:
    """The first node leads."""
    if bed.system is System.HOLDFAST:
        group = bed.enter_context(Group(bed.binary, bed.node_numbers[:3], (*bed.options, *STABLE)))
        bed.serve_from([group.leader(), *group.followers()])
        return
    nodes = [bed.start_node() for _ in range(3)]
    for replica in nodes[1:]:
        _attach(replica, nodes[0])
    bed.serve_from(nodes)


def _joining(bed: Testbed) -> float:
    leader = bed.nodes[0]
    _await_replicas(bed.client, 2)
    if bed.system is not System.HOLDFAST:
        return sum(_attach(bed.start_node(), leader))
    new, keys = bed.new_node(*STABLE), f"keys={leader.call('DBSIZE')},"
    new.join([*sorted(bed.nodes, key=lambda node: node.id), new])
    new.flag_variables = {}
    new.start()
    before = micros_of([leader, new])
    leader.call("RAFT", "ADD", new.id, new.member_address)
    wait_for(lambda: keys in new.call("INFO", "keyspace"), "the new node", pause_seconds=0.1)
    return micros_of([leader, new]) - before


def _on_three_nodes(scale: Scale) -> Section:
    """The cost is that of all nodes. The clients of a peer always use its primary."""
    n, many = scale(100_000), scale(20_000)

    def fill() -> Iterator[Command]:
        yield from bulk("SADD a", names("m", n))
        yield from bulk("SADD b", (f"m{n // 2 + i}" for i in range(n)))
        yield ["SET", "big", text(1_000_000)]

    def sent_to(position: int, make: Callable[[], list[Command]]) -> Measure:
        def measure(bed: Testbed) -> float:
            client, commands = bed.connect(bed.nodes[position if bed.system is System.HOLDFAST else 0].port), make()
            pipelines = [pack(commands[i : i + _PIPELINE_DEPTH]) for i in range(0, len(commands), _PIPELINE_DEPTH)]
            _await_replicas(client, 2)
            before = bed.micros()
            for pipeline in pipelines:
                client.pump(pipeline)
            _await_replicas(client, 2)
            time.sleep(0.05)  # A follower applies an entry after it has acknowledged it.
            return (bed.micros() - before) / len(commands)

        return measure

    loads: dict[str, Callable[[], list[Command]]] = {
        "SET": lambda: [f"SET {key} {VALUE}" for key in names("k", many)],
        "SET of 1 MB": lambda: [["SET", "big", text(1_000_000)]] * 20,
        "SUNIONSTORE": lambda: ["SUNIONSTORE d a b"] * 2,
        "ZUNIONSTORE": lambda: ["ZUNIONSTORE d 2 a b"] * 2,
        "PUBLISH": lambda: [f"PUBLISH c {VALUE}"] * many,
        "GET of 1 MB": lambda: ["GET big"] * scale(100),
        "SMEMBERS": lambda: ["SMEMBERS a"] * 4,
    }
    table = [
        Row(f"{name} on three nodes, at {place}", sent_to(position, make))
        for name, make in loads.items()
        for position, place in enumerate(("the leader", "a follower"))
    ]
    return Section("replication", n, table, fill, start=_three_nodes)


def _migrate(n: int) -> Section:
    """The cost is that of the source and the target."""
    keys_count = min(n, 1000)

    def two_servers(bed: Testbed) -> None:
        bed.serve_from([bed.start_node(), bed.start_node()])

    def fill() -> Iterator[Command]:
        yield ["SET", "string", text(10 * n)]
        yield from bulk("HSET hash", ((f"f:{i}", f"value {i}") for i in range(n)))
        yield from bulk("ZADD zset", ((i, f"m:{i}") for i in range(n)))
        yield from strings()

    def strings() -> Iterator[Command]:
        return bulk("MSET", ((key, VALUE) for key in names("k", keys_count)))

    def migrate(*words: str, before: Callable[[], Iterator[Command]] | None = None) -> Measure:
        def measure(bed: Testbed) -> float:
            command = ["MIGRATE", "127.0.0.1", bed.nodes[1].port, "", 0, 60_000, "REPLACE", *words]
            return Repeat([command], before=before, depth=1, count_max=100)(bed)

        return measure

    table = [
        Row("MIGRATE COPY of a string of 10 n bytes", migrate("COPY", "KEYS", "string")),
        Row("MIGRATE COPY of a hash", migrate("COPY", "KEYS", "hash")),
        Row("MIGRATE COPY of a sorted set", migrate("COPY", "KEYS", "zset")),
        Row("MIGRATE of up to 1,000 keys", migrate("KEYS", *names("k", keys_count), before=strings)),
    ]
    return Section("migrate", n, table, fill, start=two_servers)
