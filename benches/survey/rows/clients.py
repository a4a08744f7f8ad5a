"""Clients that listen, wait or track keys. The size is their number, or that of their patterns or keys."""

import time
from collections.abc import Callable

from servers.polling import wait_for

from ..commands import VALUE, Commands, bulk, names, pack
from ..steps import Repeat, Step, rows
from ..table import SMALL, Row, Scale, Section, Sections
from ..testbed import Testbed

_BLOCKING = {
    "BLPOP on one key": ("BLPOP q 0", "RPUSH q x"),
    "BLPOP on 10 keys": ("BLPOP a b c d e f g h i q 0", "RPUSH q x"),
    "BLMOVE": ("BLMOVE q done LEFT RIGHT 0", "RPUSH q x"),
    "BZPOPMIN": ("BZPOPMIN q 0", "ZADD q 1 m<i>"),
    "XREADGROUP BLOCK": ("XREADGROUP GROUP g c{} COUNT 1 BLOCK 0 STREAMS s >", "XADD s * a 1"),
}


def sections(scale: Scale) -> Sections:
    for n in (SMALL, scale.clients(1000)):
        yield _channels(n)
        yield _broadcast_tracking(n)
    for n in (SMALL, scale(10_000)):
        yield _patterns(n)
    yield from _observers()
    for n in (SMALL, scale.clients(2000)):
        yield from (_blocked(n, name, *commands) for name, commands in _BLOCKING.items())
        yield _all_wake(n)
        yield Section("blocking", n, [Row("BLPOP that times out", _timeouts, per=n)])
    yield _tracking(scale(100_000))


def crowd(count: int, commands: Callable[[int], Commands]) -> Callable[[Testbed], None]:
    """Connects further clients, which each send their commands."""

    def prepare(bed: Testbed) -> None:
        for number in range(count):
            bed.connect().link.sendall(pack(commands(number)))
        wait_for(lambda: bed.count("clients", "connected_clients") > count, "the clients")
        # Blocked clients get no reply, so it waits until the server is idle.
        time.sleep(0.1)
        bed.micros()
        bed.drain_others()

    return prepare


def _channels(n: int) -> Section:
    table = [
        Row("PUBLISH to all, unpipelined", Repeat(f"PUBLISH all {VALUE}", depth=1, count_max=100)),
        Row("PUBLISH to all, pipelined", Repeat(f"PUBLISH all {VALUE}", count_max=256)),
        Row("PUBLISH of 16 KB to all", Repeat(f"PUBLISH all {160 * VALUE}", count_max=4)),
        Row("SPUBLISH to all", Repeat(f"SPUBLISH shard {VALUE}", count_max=256)),
        Row("PUBLISH to one", Repeat(f"PUBLISH own<r> {VALUE}", count_max=512)),
        *rows({"PUBSUB CHANNELS": "PUBSUB CHANNELS", "PUBSUB NUMSUB": "PUBSUB NUMSUB all"}),
    ]
    return Section("pubsub", n, table, prepare=crowd(n, lambda i: f"SUBSCRIBE all own{i}; SSUBSCRIBE shard"))


def _patterns(n: int) -> Section:
    steps: dict[str, Step] = {
        "PUBSUB NUMPAT": "PUBSUB NUMPAT",
        "SUBSCRIBE and UNSUBSCRIBE of all": lambda: [*bulk("SUBSCRIBE", names("c", n)), "UNSUBSCRIBE"],
        "PSUBSCRIBE and PUNSUBSCRIBE of one": "PSUBSCRIBE x<i>*; PUNSUBSCRIBE",
    }
    table = [Row("PUBLISH among patterns", Repeat("PUBLISH room:<r>:x hello", count_max=512)), *rows(steps)]
    subscribers = crowd(10, lambda first: bulk("PSUBSCRIBE", (f"room:{i}:*" for i in range(first, n, 10))))
    return Section("pubsub", n, table, prepare=subscribers)


def _observers() -> Sections:
    write, notify = f"SET k<r> {VALUE}", ("--notify-keyspace-events", "KEA")
    yield Section("pubsub", 0, rows({"SET with notifications, no listener": write}), options=notify)
    notified = [Row("SET with notifications", Repeat(write, count_max=512))]
    yield Section("pubsub", SMALL, notified, prepare=crowd(SMALL, lambda _: "PSUBSCRIBE __key*__:*"), options=notify)
    monitored = [Row("SET under MONITOR", Repeat(write, count_max=1024))]
    yield Section("pubsub", 0, monitored, prepare=crowd(1, lambda _: "MONITOR"))


def _blocked(n: int, name: str, wait: str, wake: str) -> Section:
    """Each client has further commands queued, so it blocks again when it is served."""
    waiters = crowd(n, lambda i: [wait.format(i)] * max(2, 1500 // n))
    table = [Row(name, Repeat(wake, depth=1, count_max=100))]
    return Section("blocking", n, table, lambda: "XGROUP CREATE s g $ MKSTREAM", waiters)


def _all_wake(n: int) -> Section:
    count_max = max(1, 600 // n)
    waiters = crowd(n, lambda _: ["XREAD BLOCK 0 STREAMS s $"] * 8 * count_max)
    table = [Row("XREAD BLOCK, all wake", Repeat("XADD s * a 1", depth=1, count_max=count_max))]
    return Section("blocking", n, table, prepare=waiters)


def _timeouts(bed: Testbed) -> float:
    clients = [bed.connect() for _ in range(bed.size)]
    for client in clients:
        client.command("PING")
    before = bed.micros()
    for number, client in enumerate(clients):
        client.link.sendall(pack(f"BLPOP q{number} 0.1"))
    for client in clients:
        client.line()
    return bed.micros() - before


def _tracking(n: int) -> Section:
    def reads(bed: Testbed) -> float:
        bed.disconnect_others()
        reader, pipeline = bed.connect(), pack(names("GET k", n))
        reader.pump(pack("HELLO 3; CLIENT TRACKING ON"))
        return bed.cost_of(lambda: reader.pump(pipeline))

    def writes(bed: Testbed) -> float:
        reads(bed)
        pipeline = pack(names("INCR k", n))
        return bed.cost_of(lambda: bed.client.pump(pipeline))

    table = [Row("GET", reads, per=n), Row("invalidation", writes, per=n)]
    return Section("tracking", n, table, lambda: bulk("MSET", ((key, 1) for key in names("k", n))))


def _broadcast_tracking(n: int) -> Section:
    table = [
        Row("BCAST to one", Repeat("SET p<r>:x 1", count_max=512)),
        Row("BCAST to all", Repeat("SET all:<i> 1", depth=1, count_max=60)),
        Row("BCAST to none, unpipelined", Repeat("SET other 1", depth=1, count_max=100)),
    ]
    trackers = crowd(n, lambda i: f"HELLO 3; CLIENT TRACKING ON BCAST PREFIX p{i}: PREFIX all:")
    return Section("tracking", n, table, prepare=trackers)
