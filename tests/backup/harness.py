"""Ports, waiting and failures."""

import itertools
import time

from servers import free_port

WAIT_SECONDS_MAX = 90
_ports = itertools.count(7821)


class Failure(Exception):
    """A check has failed."""


def expect(condition, what):
    if not condition:
        raise Failure(what)


def next_port():
    """A free port that no earlier call has returned."""
    while True:
        try:
            return free_port(next(_ports), 1)
        except RuntimeError:
            continue


def wait_for(what, condition):
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not (result := condition()):
        expect(time.monotonic() < deadline, f"gave up waiting for {what}")
        time.sleep(0.05)
    return result
