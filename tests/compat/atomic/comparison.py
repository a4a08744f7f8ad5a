"""Runs each block on Holdfast with a failure at every position, and then without one on both servers."""

import collections
import re
import time

from servers.polling import wait_for

from .blocks import TAG, KilledScript
from .side import plain

_BRIEF = TAG + "brief"
# Well beyond the TTL of 1 ms.
_EXPIRY_SECONDS = 0.01


class Comparison:
    """Redis sees only what succeeds. Nothing that a client of Holdfast sees may differ from that."""

    def __init__(self, generator):
        self.generator = generator
        self.counts = collections.Counter()

    def run(self, redis, holdfast, forms):
        """Runs every template once. Each block takes one of `forms`."""
        for block in self.generator.blocks():
            form = self.generator.random.choice(forms)(self.generator.random)
            try:
                self._run_block((redis, holdfast), block, form)
            except (AssertionError, OSError) as error:
                error.add_note(f"in this block, as {type(form).__name__}: {block}")
                raise
        for what in ("rollbacks", "messages", "failed watches", "woken clients"):
            assert self.counts[what], f"no {what} were compared"

    def _run_block(self, sides, block, form):
        redis, holdfast = sides
        for side in sides:
            side.block_waiters()
        waiters_count = redis.blocked_count()
        if any(_BRIEF in words for words in block):
            for side in sides:
                side.run([["SET", _BRIEF, "expired", "PX", "1"]])
            time.sleep(_EXPIRY_SECONDS)
        before = redis.contents()
        # The whole block fails once before any read or WATCH, so that the block itself meets the expired key.
        self._fail(holdfast, block, len(block), form)
        assert holdfast.contents() == before, "after the first failure"
        for side in sides:
            side.watch()
        for position in range(len(block) + 1):
            self._fail(holdfast, block, position, form)
            assert holdfast.contents() == before, f"after a failure at {position}"
        self._compare(sides, "after the failures")
        for side in sides:
            side.watch()
        self._succeed(sides, block, form)
        self.counts["woken clients"] += waiters_count - redis.blocked_count()
        self._compare(sides, "after the success")
        stream_id = self.generator.stream_id()
        assert holdfast.wake_waiters(stream_id) == redis.wake_waiters(stream_id)

    def _fail(self, holdfast, block, position, form):
        request, error = form.failing(block, position)
        holdfast.actor.send(request)
        if isinstance(form, KilledScript):
            kill_script(holdfast)
        expect_error(holdfast, request, error)
        self.counts["rollbacks"] += 1

    def _succeed(self, sides, block, form):
        requests = form.succeeding(block)
        expected, found = (plain(side.run(request)[-1]) for side, request in zip(sides, requests, strict=True))
        for at, words in enumerate(requests[1][1:]):
            if words[0] in ("ATOMIC", "ASSERT"):
                assert found.pop(at) == "OK", words
        assert found == expected

    def _compare(self, sides, when):
        redis, holdfast = sides
        messages, failed_watches = redis.messages(), redis.failed_watches()
        assert holdfast.messages() == messages, when
        assert holdfast.failed_watches() == failed_watches, when
        assert holdfast.blocked_count() == redis.blocked_count(), when
        assert holdfast.contents() == redis.contents(), when
        self.counts.update({"messages": len(messages), "failed watches": len(failed_watches)})


def await_suspension(holdfast):
    wait_for(lambda: holdfast.admin.ask(["PING"])[1].startswith("BUSY"), "the script to be suspended")


def kill_script(holdfast):
    await_suspension(holdfast)
    assert holdfast.admin.ask(["SCRIPT", "KILL"]) == ("+", "OK")


def expect_error(holdfast, request, error):
    """Reads the replies to a request that has been sent."""
    kind, text = [holdfast.actor.reply() for _ in request][-1]
    assert kind == "-", f"{request} succeeded with {text}"
    assert re.match(error, text), f"{request} failed with {text!r}, not with {error!r}"
