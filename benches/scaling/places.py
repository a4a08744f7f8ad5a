"""Where a job runs, and what it costs the servers there."""

import contextlib
import pathlib
import socket
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from servers import Server, flavour_of
from servers.group import Group
from servers.polling import wait_for
from servers.wire import encode

Command = tuple[object, ...]
TIMEOUT_SECONDS = 300


@dataclass(frozen=True)
class Cost:
    """Of all servers together."""

    units: int
    seconds: float
    peak_bytes: float


class Client:
    """A connection that skips replies instead of building them."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def send(self, *command: object) -> None:
        self.socket.sendall(encode(*command))

    def reply(self) -> bytes:
        """Reads one reply, and returns its text unless it is an aggregate. Pushes before it are skipped."""
        line = self.input.readline()
        kind, rest = line[:1], line[1:-2]
        if kind in (b"", b"-"):
            raise RuntimeError(rest.decode() or "the connection has closed")
        if kind in b"$=" and int(rest) >= 0:
            return self.input.read(int(rest) + 2)[:-2]
        if kind in b"*~%>":
            for _ in range(int(rest) * (2 if kind == b"%" else 1)):
                self.reply()
        return self.reply() if kind == b">" else rest

    def call(self, *command: object) -> bytes:
        self.send(*command)
        return self.reply()

    def pipeline(self, commands: list[Command]) -> None:
        """Sends all commands at once, and reads their replies meanwhile."""
        sender = threading.Thread(target=self.socket.sendall, args=(b"".join(encode(*one) for one in commands),))
        sender.start()
        for _ in commands:
            self.reply()
        sender.join()

    def close(self) -> None:
        self.input.close()
        self.socket.close()


@dataclass
class Place:
    """The port that clients use, and the processes behind it."""

    port: int
    pids: list[int]
    clients: list[Client] = field(default_factory=list)

    def connect(self) -> Client:
        self.clients.append(Client(self.port))
        return self.clients[-1]

    def disconnect_all(self) -> None:
        while self.clients:
            self.clients.pop().close()

    def await_count(self, name: str, count: int) -> None:
        """Waits until a counter of INFO has this value."""
        line = f"\n{name}:{count}\r".encode()
        with contextlib.closing(Client(self.port)) as client:
            wait_for(lambda: line in client.call("INFO", "clients"), f"{count} {name}", TIMEOUT_SECONDS, tolerated=())

    def cost_of(self, units: int, work: Callable[[], object]) -> Cost:
        """The CPU time of `work`, and how far resident memory rose during it."""
        for pid in self.pids:
            pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")  # Resets the peak.
        seconds, peak_bytes = self._seconds(), self._peak_bytes()
        work()
        return Cost(units, self._seconds() - seconds, self._peak_bytes() - peak_bytes)

    def _seconds(self) -> float:
        # The id of another process's CPU clock, as clock_getcpuclockid makes it.
        return sum(time.clock_gettime((~pid << 3) | 2) for pid in self.pids)

    def _peak_bytes(self) -> int:
        texts = (pathlib.Path(f"/proc/{pid}/status").read_text() for pid in self.pids)
        return 1024 * sum(int(text.partition("VmHWM:")[2].split()[0]) for text in texts)


@contextlib.contextmanager
def _place(port: int, pids: list[int]) -> Iterator[Place]:
    place = Place(port, pids)
    try:
        place.connect().call("SET", "ready", 1)
        yield place
    finally:
        place.disconnect_all()


@contextlib.contextmanager
def one_node(binary: str) -> Iterator[Place]:
    """A single node. It may also be a Redis or Valkey server."""
    with Server(flavour_of(binary)) as server, _place(server.port, [server.pid]) as place:
        yield place


@contextlib.contextmanager
def follower(binary: str) -> Iterator[Place]:
    """A follower among three nodes."""
    with Group(binary) as group, _place(group.followers()[0].port, [node.pid for node in group.nodes]) as place:
        yield place
