"""When the machine itself stood still, as a virtual one does for 10 ms at times. Callers: `probe.py`, `growth.py`.

On each processor a process sleeps for a millisecond again and again. It has real-time priority, so no thread of a server can make it late.
"""

import contextlib
import multiprocessing
import os
import time

_SLEEP_S = 0.001


@contextlib.contextmanager
def awake():
    """Keeps idle processors from sleeping, where that is permitted: a virtual one that has halted may take milliseconds to come back."""
    with contextlib.ExitStack() as held:
        with contextlib.suppress(OSError):
            # The wish for no latency (Linux's PM QoS) holds while the file is open.
            held.enter_context(open("/dev/cpu_dma_latency", "r+b", buffering=0)).write(bytes(4))
        yield


def _watch(processor, is_over, found):
    stops = []
    try:
        os.sched_setaffinity(0, {processor})
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        now = time.perf_counter()
        while not is_over.value:
            due = now + _SLEEP_S
            time.sleep(_SLEEP_S)
            if (now := time.perf_counter()) > due + _SLEEP_S:
                stops.append((due, now))
    except PermissionError:
        pass  # then nothing is blamed on the machine
    found.put(stops)


class Stops:
    """Watches from its making to `end`."""

    def __init__(self):
        self.is_over, self.found = multiprocessing.RawValue("b"), multiprocessing.Queue()
        self.processors = os.sched_getaffinity(0)
        self.by_processor = []
        for processor in self.processors:
            multiprocessing.Process(target=_watch, args=(processor, self.is_over, self.found), daemon=True).start()

    def end(self):
        """Collects what was seen."""
        self.is_over.value = 1
        self.by_processor = [self.found.get(timeout=60) for _ in self.processors]

    def within(self, began, ended):
        """For how many of these seconds of `perf_counter` one processor stood still."""
        return max(sum(max(0, min(ended, until) - max(began, since)) for since, until in stops) for stops in self.by_processor)

    def longest(self):
        """The longest stop of a processor, in seconds."""
        return max((until - since for stops in self.by_processor for since, until in stops), default=0)
