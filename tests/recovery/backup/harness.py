"""Ports and failures."""

import itertools

from servers import free_port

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
