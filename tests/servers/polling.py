"""Waiting for a condition."""

import time

from .resp3 import ReplyError

WAIT_SECONDS_MAX = 120


class TimedOut(AssertionError):
    """A condition did not come true in time."""


def wait_for(probe, what, seconds=WAIT_SECONDS_MAX, *, tolerated=(OSError, ReplyError), pause_seconds=0.05):
    """Returns the first true result of `probe`. The `tolerated` exceptions mean "not yet"."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if last := probe():
                return last
        except tolerated as error:
            last = error
        if time.monotonic() >= deadline:
            raise TimedOut(f"timed out after {seconds} s: {what}; last result: {last}")
        time.sleep(pause_seconds)
