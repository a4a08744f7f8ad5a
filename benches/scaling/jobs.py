"""The jobs. Each prepares its servers for a size, and measures work whose cost per unit should not depend on it."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from places import Client, Command, Cost, Place

# How many commands a job measures if their number does not grow with its size.
COMMANDS = 200


@dataclass(frozen=True)
class Job:
    name: str
    size: int
    run: Callable[[Place, int], Cost]


def _crowd(place: Place, count: int, command: Callable[[int], Command]) -> list[Client]:
    """Clients that have each sent a command, and read its reply."""
    clients = [place.connect() for _ in range(count)]
    for n, client in enumerate(clients):
        client.send(*command(n))
    _read_one_each(clients)
    return clients


def _read_one_each(clients: list[Client]) -> None:
    for client in clients:
        client.reply()


def connections(place: Place, count: int) -> Cost:
    def work() -> None:
        _crowd(place, count, lambda n: ("GET", n))
        place.disconnect_all()
        place.await_count("connected_clients", 1)

    return place.cost_of(count, work)


def beside_idle_connections(place: Place, count: int) -> Cost:
    client = _crowd(place, count, lambda n: ("GET", n))[0]
    return place.cost_of(5 * COMMANDS, lambda: [client.call("SET", n, n) for n in range(5 * COMMANDS)])


def _blocked(wait: Callable[[int], Command], wake: Callable[[int], Command]) -> Callable[[Place, int], Cost]:
    """A write that serves one of many blocked clients."""

    def run(place: Place, count: int) -> Cost:
        writer = place.connect()
        writer.call("XGROUP", "CREATE", "stream", "group", "$", "MKSTREAM")
        for n in range(count):
            place.connect().send(*wait(n))
        place.await_count("blocked_clients", count)

        def work() -> None:
            writer.pipeline([wake(n) for n in range(COMMANDS)])
            place.await_count("blocked_clients", count - COMMANDS)

        return place.cost_of(COMMANDS, work)

    return run


def _consumer(*options: object) -> Callable[[int], Command]:
    return lambda n: ("XREADGROUP", "GROUP", "group", n, "COUNT", 1, *options, "BLOCK", 0, "STREAMS", "stream", ">")


def _xadd(_: int) -> Command:
    return "XADD", "stream", "*", "field", "value"


def subscribers(place: Place, count: int) -> Cost:
    clients, publisher = _crowd(place, count, lambda _: ("SUBSCRIBE", "news")), place.connect()

    def work() -> None:
        for n in range(10):
            publisher.call("PUBLISH", "news", n)
            _read_one_each(clients)

    return place.cost_of(10 * count, work)


def subscribers_leaving(place: Place, count: int) -> Cost:
    _crowd(place, count, lambda _: ("SUBSCRIBE", "news"))

    def work() -> None:
        place.disconnect_all()
        place.await_count("connected_clients", 1)
        time.sleep(0.1)  # For the leader's sessions.

    return place.cost_of(count, work)


def _pipeline(commands: Callable[[int], list[Command]]) -> Callable[[Place, int], Cost]:
    def run(place: Place, count: int) -> Cost:
        client, lines = place.connect(), commands(count)
        return place.cost_of(count, lambda: client.pipeline(lines))

    return run


def _sets(count: int) -> list[Command]:
    return [("SET", n, "x" * 100) for n in range(count)]


def _each(*names: str) -> Callable[[int], list[Command]]:
    return lambda count: [(name, n) for name in names for n in range(count)]


def full_tracking_table(place: Place, count: int) -> Cost:
    client = place.connect()
    client.pipeline([("CONFIG", "SET", "tracking-table-max-keys", count), ("HELLO", 3), ("CLIENT", "TRACKING", "ON")])
    client.pipeline([("GET", n) for n in range(2 * count)])
    reads: list[Command] = [("GET", -n) for n in range(100 * COMMANDS)]
    return place.cost_of(len(reads), lambda: client.pipeline(reads))


def large_write(place: Place, megabytes: int) -> Cost:
    client, value = place.connect(), b"x" * (megabytes << 20)

    def work() -> None:
        client.call("SET", "large", value)
        client.call("INFO", "server")  # A follower answers once it has applied the write.

    return place.cost_of(megabytes, work)


def large_read(place: Place, megabytes: int) -> Cost:
    client = place.connect()
    client.call("SET", "large", b"x" * (megabytes << 20))
    time.sleep(3)  # Until the buffers of the write are freed.
    return place.cost_of(megabytes, lambda: client.call("GET", "large"))


JOBS = [
    Job("connections", 500, connections),
    Job("a SET beside idle connections", 500, beside_idle_connections),
    Job("blocked on one list", 500, _blocked(lambda _: ("BLPOP", "list", 0), lambda n: ("LPUSH", "list", n))),
    Job("blocked on a list each", 500, _blocked(lambda n: ("BLPOP", n, 600), lambda n: ("LPUSH", n, n))),
    Job("blocked consumers", 500, _blocked(_consumer(), _xadd)),
    Job("blocked consumers with CLAIM", 500, _blocked(_consumer("CLAIM", 600_000), _xadd)),
    Job("subscribers of one channel", 500, subscribers),
    Job("subscribers that disconnect", 500, subscribers_leaving),
    Job("subscriptions of one client", 5_000, _pipeline(_each("SUBSCRIBE", "UNSUBSCRIBE"))),
    Job("a GET with a full tracking table", 30_000, full_tracking_table),
    Job("a pipeline of SETs", 50_000, _pipeline(_sets)),
    Job("a pipeline of GETs", 50_000, _pipeline(_each("GET"))),
    Job("a transaction", 20_000, _pipeline(lambda count: [("MULTI",), *_sets(count), ("EXEC",)])),
    Job("watched keys", 5_000, _pipeline(lambda count: [*_each("WATCH")(count), ("UNWATCH",)])),
    Job("a large SET, per MiB", 10, large_write),
    Job("a large GET, per MiB", 10, large_read),
]
