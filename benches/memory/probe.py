"""A client that measures how long the others wait. Callers: `turns.py`, `growth.py`.

It is a process of its own at a raised priority, so that what it measures is the server and not this
machine's scheduler; what it sees while nothing happens is printed beside.
"""

import bisect
import contextlib
import gc
import multiprocessing
import os
import re
import socket
import time

from servers.wire import Wire, encode
from stops import Stops

_WAIT_S = 0.0005


def _run(port, pipe):
    with contextlib.suppress(OSError):
        os.nice(-15)
    # With that priority a collection takes the processor from the server for many milliseconds, in the middle of a turn.
    gc.disable()
    link = socket.create_connection(("127.0.0.1", port))
    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    link.sendall(b"SET probe x\r\n")
    link.recv(100)
    pipe.send("ready")
    waits = []
    commands = (b"PING\r\n", b"GET probe\r\n")
    while not pipe.poll():
        for command in commands:
            began = time.perf_counter()
            link.sendall(command)
            data = link.recv(100)
            waits.append((time.perf_counter() - began, began))
            if not data or data.startswith(b"-"):
                raise SystemExit(f"the probe got {data!r}")
            time.sleep(_WAIT_S)
    pipe.send(sorted(waits))


class Probe:
    """Measures from `with` to its end; then `p999` and `worst` are in milliseconds.

    So is `own`, the longest turn of that time by the server's own counter; None if it has none.
    And `net`, the worst wait without the time for which the machine stood still, and `stop`, the longest such time: the server's
    counter includes one that falls into a turn, while the probe mostly sleeps through it.
    `worst_by_stretch` and `own_by_stretch` hold the same for the times between calls of `end_stretch`.
    """

    def __init__(self, port):
        self.port = port
        self.stretch_ends, self.own_by_stretch = [], []

    def __enter__(self):
        self.stops = Stops()
        self.pipe, theirs = multiprocessing.Pipe()
        self.process = multiprocessing.Process(target=_run, args=(self.port, theirs), daemon=True)
        self.process.start()
        self.pipe.recv()
        self._take_longest_turn()
        return self

    def end_stretch(self):
        """Begins the next one."""
        self.own_by_stretch.append(self._take_longest_turn())
        self.stretch_ends.append(time.perf_counter())

    def __exit__(self, *_):
        self.own_by_stretch.append(self._take_longest_turn())
        self.own = None if None in self.own_by_stretch else max(self.own_by_stretch)
        self.pipe.send("end")
        self.stops.end()
        assert self.pipe.poll(60), "the probe does not answer"
        waits = self.pipe.recv()
        self.p999, self.worst = (1000 * waits[at][0] for at in (int(len(waits) * 0.999), -1))
        self.worst_by_stretch = [0] * len(self.own_by_stretch)
        for wait, began in waits:  # the longest comes last
            self.worst_by_stretch[bisect.bisect(self.stretch_ends, began)] = 1000 * wait
        net = 0
        for wait, began in reversed(waits):
            if wait <= net:
                break  # a machine that often stands still made this take minutes for all
            net = max(net, wait - self.stops.within(began, began + wait))
        self.net = 1000 * net
        self.stop = 1000 * self.stops.longest()
        self.process.join(5)

    def _take_longest_turn(self):
        """Reads the server's counter and resets it, with no turn between the two."""
        with contextlib.closing(Wire(self.port)) as wire:
            wire.link.sendall(encode("INFO", "stats") + encode("CONFIG", "RESETSTAT"))
            text = b"\n".join(iter(wire.line, b"+OK"))
        found = re.search(rb"longest_turn_usec:(\d+)", text)
        return int(found[1]) / 1000 if found else None
