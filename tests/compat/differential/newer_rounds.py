"""A round against Redis 8.8 or Valkey 9.1. Caller: `__main__.py`.

It plays the newer special cases, and compares the keyspace notifications, in order, after each batch of commands.
"""

import itertools
import time
from typing import Any

import peers
from coverage import Coverage
from generator import Drawn, Generator
from link import Link
from newer_specials import Reply, Special, special_for
from newer_words import NOTIFY_CLASSES
from rounds import Diverged, Round

_PAST = 8
# They set the time of delivery, by which XREADGROUP CLAIM orders entries.
_DELIVER = ("XREADGROUP", "XCLAIM", "XAUTOCLAIM")


class NewerRound(Round):
    """One round on empty servers, each with a subscriber to all notifications."""

    def __init__(self, links: list[Link], differences: Any, coverage: Coverage, resp: int) -> None:
        super().__init__(links, differences, coverage, resp)
        self.listeners = [Link(link.port) for link in links]
        self.heard_count, self.has_failed = 0, False
        # Misses are left to the templates: before drawn commands the reference alone is asked for their keys.
        classes = "KEAn" if peers.current.only else "KEAnmocSTIV"
        for link, listener in zip(links, self.listeners, strict=True):
            link.ask(["CONFIG", "SET", "notify-keyspace-events", classes])
            listener.all([["HELLO", "3"], ["PSUBSCRIBE", "__*"]])

    def close(self) -> None:
        for listener in self.listeners:
            listener.close()

    def _prepare(self, generator: Generator, policy: str) -> None:
        super()._prepare(generator, policy)
        classes = "KEA" if peers.current.only else generator.random.choice(NOTIFY_CLASSES)
        for link in self.links:
            link.ask(["CONFIG", "SET", "notify-keyspace-events", classes])

    def _special_for(self, drawn: Drawn) -> Special | None:
        return special_for(drawn) or super()._special_for(drawn)

    def _check(self, words: list[str], one: Reply, two: Reply, same: bool, state: bool = False) -> None:
        self.has_failed = one[0] == "-" or words[0].upper() == "EXEC"
        super()._check(words, one, two, same, state)

    def _settle(self) -> None:
        heard = [_notifications(listener) for listener in self.listeners]
        if self.has_failed:
            # Which keys a command has looked up before it fails is each server's own.
            heard = [[event for event in events if "keymiss" not in "".join(event)] for events in heard]
        if peers.current.only:
            # For a key that MSETEX names twice, Valkey has another order than Redis.
            heard = [sorted(events) for events in heard]
        recent, self.heard_count = self.history[self.heard_count :], len(self.history)
        if len(recent) == 1 and recent[0][0].upper() in _DELIVER:
            time.sleep(0.002)
        self.compared += 1
        for place, (one, two) in enumerate(itertools.zip_longest(*heard)):
            if one != two:
                named = " ".join(text for event in (one, two) if event for text in event)
                past = [words for words in recent if any(len(word) > 1 and word in named for word in words[1:])]
                ones, twos = (("+", events[place : place + 4]) for events in heard)
                event = min((one or two), key=len).rpartition(":")[2]
                self.differences.add([f"notification {event}"], ones, twos, (past or recent)[-_PAST:])
                raise Diverged


def _notifications(listener: Link) -> list[tuple[str, str]]:
    """The channel and text of each message that has come since the last call."""
    listener.send([["PING"]])
    messages: list[Reply] = []
    while (reply := listener.reply())[0] == ">":
        messages.append(reply)
    return [(parts[2][1], parts[3][1]) for _, parts in messages]
