"""How long commands take that are due at fixed times, for a span whose end nobody knows beforehand.

Callers: `benches/catch_up`, `tests/faults`. As in `benches/pace.rs`, a command is sent when it is due whatever the
server does, so that a pause counts for all who would have met it. It runs in a process of its own, where no other
thread of Python can hold it up.
"""

import collections
import multiprocessing
import select
import socket
import time
from dataclasses import dataclass

from .wire import WireError, encode

_ANSWER_SECONDS_MAX = 30


@dataclass
class Waits:
    """Of some commands, in milliseconds."""

    count: int
    p50: float
    p99: float
    p999: float
    longest: float

    def __str__(self):
        return f"p50 {self.p50:.2f}, p99 {self.p99:.1f}, p99.9 {self.p999:.1f}, longest {self.longest:.1f} ms of {self.count:,}"


class Probe:
    """SETs on one connection from `with` to its end, which raises `WireError` if one of them has failed."""

    def __init__(self, host, port, rate):
        self._pipe, other = multiprocessing.Pipe()
        self._process = multiprocessing.Process(target=_report, args=((host, port), rate, other), daemon=True)
        self._timed = []

    def __enter__(self):
        self._process.start()
        return self

    def __exit__(self, error, *_):
        self._pipe.send("end")
        self._timed, failure = self._pipe.recv()
        self._process.join()
        if failure and not error:
            raise WireError(failure)

    def between(self, began, ended):
        """After its end: the waits of what was due between two readings of `time.monotonic`."""
        took = sorted(1000 * seconds for due, seconds in self._timed if began <= due < ended)
        return Waits(len(took), *(took[int(share * (len(took) - 1))] for share in (0.5, 0.99, 0.999, 1)))


def _report(address, rate, pipe):
    try:
        with socket.create_connection(address, _ANSWER_SECONDS_MAX) as link:
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            outcome = list(_timed(link, rate, pipe)), None
    except (OSError, WireError) as error:
        outcome = [], f"a timed write has failed: {error}"
    pipe.recv()
    pipe.send(outcome)


def _timed(link, rate, pipe):
    """Yields when each command was due and how long it took, until something is said on the pipe."""
    command, unanswered, rest = encode("SET", "timed", "v"), collections.deque(), b""
    due, ends = time.monotonic(), False
    while unanswered or not ends:
        while not ends and due <= time.monotonic():
            link.sendall(command)
            unanswered.append(due)
            due += 1 / rate
        ready = [link] if ends else select.select([link, pipe], [], [], max(0, due - time.monotonic()))[0]
        ends = ends or pipe in ready
        if link in ready:
            *lines, rest = (rest + (link.recv(1 << 16) or b"connection closed\r\n")).split(b"\r\n")
            now = time.monotonic()
            for line in lines:
                if line != b"+OK":
                    raise WireError(line.decode(errors="replace"))
                since = unanswered.popleft()
                yield since, now - since
