"""Runs each block on Holdfast with a failure at every position, and then without one on both servers."""

import collections
import re
import time

from blocks import TAG, KilledScript
from servers.shards import wait_for
from side import plain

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

    def summary(self):
        """What has been compared. Raises if that is too little to prove anything."""
        for what in ("rollbacks", "messages", "failed watches", "woken clients"):
            assert self.counts[what], f"no {what} were compared"
        return ", ".join(f"{count} {what}" for what, count in self.counts.items())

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
        require_equal("the contents after the first failure", before, holdfast.contents())
        for side in sides:
            side.watch()
        for position in range(len(block) + 1):
            self._fail(holdfast, block, position, form)
            require_equal(f"the contents after a failure at {position}", before, holdfast.contents())
        self._compare(sides, "after the failures")
        for side in sides:
            side.watch()
        self._succeed(sides, block, form)
        self.counts["woken clients"] += waiters_count - redis.blocked_count()
        self._compare(sides, "after the success")
        stream_id = self.generator.stream_id()
        require_equal("what blocked clients got", *(side.wake_waiters(stream_id) for side in sides))
        self.counts["blocks"] += 1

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
                require_equal(f"the reply to {words}", "OK", found.pop(at))
        require_equal("the replies", expected, found)

    def _compare(self, sides, when):
        for what, observe in (
            ("messages", lambda side: side.messages()),
            ("failed watches", lambda side: side.failed_watches()),
        ):
            expected, found = map(observe, sides)
            require_equal(f"the {what} {when}", expected, found)
            self.counts[what] += len(expected)
        require_equal(f"the blocked clients {when}", *(side.blocked_count() for side in sides))
        require_equal(f"the contents {when}", *(side.contents() for side in sides))


def await_suspension(holdfast):
    wait_for(lambda: holdfast.admin.ask(["PING"])[1].startswith("BUSY"), "the script to be suspended")


def kill_script(holdfast):
    await_suspension(holdfast)
    require_equal("the reply to SCRIPT KILL", ("+", "OK"), holdfast.admin.ask(["SCRIPT", "KILL"]))


def expect_error(holdfast, request, error):
    """Reads the replies to a request that has been sent."""
    kind, text = [holdfast.actor.reply() for _ in request][-1]
    assert kind == "-", f"{request} succeeded with {text}"
    assert re.match(error, text), f"{request} failed with {text!r}, not with {error!r}"


def require_equal(what, expected, found):
    if isinstance(expected, dict) and expected != found:
        names = [name for name in expected if expected[name] != found[name]]
        expected, found = ({name: side[name] for name in names} for side in (expected, found))
    assert expected == found, f"{what} differ\n  expected {expected}\n  found    {found}"
