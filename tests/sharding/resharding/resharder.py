"""The operator: takes the deployment from one shard to three and then to two, and keeps moving the busy slots."""

import time

from servers.imports import importing_from
from servers.resp3 import ReplyError
from servers.shards import slot_of_tag

from .groups import ask
from .routing import TAGS

with importing_from("faults"):
    from cluster import PORT
    from failures import Stuck
    from worker import SECONDS_MAX, Worker

_POLL_SECONDS = 0.1


class Resharder(Worker):
    """Repeats a command whose outcome it does not know, as a person would."""

    def __init__(self, cluster, random, history, stage_seconds):
        super().__init__("operator")
        self._cluster, self._random, self._history, self._stage_seconds = cluster, random, history, stage_seconds
        self.shards = {1: cluster.groups[0]}
        self.removed = None
        self.is_done = False

    def step(self):
        if self.is_done:
            self._move_a_busy_slot()
            return
        time.sleep(self._stage_seconds / 5)
        self._grow()
        end = time.monotonic() + self._stage_seconds
        while time.monotonic() < end and not self.stopping.is_set():
            self._move_a_busy_slot()
        self._shrink()
        self.is_done = True

    def _say(self, what):
        print(f"  {self._history.now():8.3f} operator: {what}", flush=True)

    def command(self, *words, group=None, until=lambda _: True):
        """Sends a SHARD command to random nodes of a group, by default of any shard, until its reply is as wanted."""
        deadline = time.monotonic() + SECONDS_MAX
        while True:
            node = self._random.choice(group or self._random.choice(list(self.shards.values())))
            try:
                reply = ask(node, "SHARD", *words)
                if until(reply):
                    return reply
            except (OSError, ReplyError) as error:
                reply = error
            if time.monotonic() > deadline:
                raise Stuck(f"SHARD {words} at node {node.number}: {reply}")
            time.sleep(_POLL_SECONDS)

    def await_stable(self, group=None):
        return self.command("STATUS", group=group, until=lambda status: status["state"] == "stable")

    def _grow(self):
        new = self._cluster.groups[1:]
        self._say("adding two shards")
        ids = self.command("ADD", *(f"{group[0].host}:{PORT}" for group in new))
        for node in (node for group in new for node in group):
            self.command("STATUS", group=[node], until=lambda status: status["mode"] == "strict")
        self._cluster.joined = self._cluster.nodes
        status = self.await_stable()
        self.shards.update(zip(ids, new))
        slots = [shard["slots"] for shard in status["shards"]]
        if len(slots) != len(self.shards) or max(slots) - min(slots) > 1:
            raise Stuck(f"the rebalance did not finish: {status['shards']} {status['plans']}")
        self._say("three shards")

    def _move_a_busy_slot(self):
        """Plans at different shards may compete, so a move may fail. The probe counts those that happen."""
        slot = slot_of_tag(self._random.choice(TAGS))
        self.command("MOVE", slot, slot, self._random.choice(list(self.shards)))

    def _shrink(self):
        shard = self._random.choice(list(self.shards))
        self.await_stable()
        self._say(f"removing shard {shard}")
        group = self.shards.pop(shard)
        deadline = time.monotonic() + SECONDS_MAX
        while not self._has_begun_to_leave(shard, group):
            if time.monotonic() > deadline:
                raise Stuck(f"shard {shard} cannot be removed")
        self.command("STATUS", group=group, until=lambda status: status["state"] == "retired")
        for other in self.shards.values():
            self.command("STATUS", group=other, until=lambda status: len(status["shards"]) == len(self.shards))
        self.removed = group
        self._say("two shards")

    def _has_begun_to_leave(self, shard, group):
        try:
            return ask(self._random.choice(self._cluster.nodes), "SHARD", "REMOVE", shard) == "OK"
        except (OSError, ReplyError):
            status = self.command("STATUS", group=group)
            leaving = [it["shard"] for it in status["shards"] if it["state"] == "leaving"]
            return status["state"] == "retired" or shard in leaving
