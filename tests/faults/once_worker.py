"""A worker that repeats each command or transaction, at one node after another, until it has a reply."""

import itertools
import random
import re
import time

from failures import Stuck, Wrong, require
from link import LinkBroken, Refused
from router import Router
from worker import SECONDS_MAX, Worker

_RECORD_TTL_MS = 86_400_000


class OnceWorker(Worker):
    """Works on the keys of one hash tag."""

    retryable = re.compile(r"MOVED|CLUSTERDOWN|LOADING|UNBLOCKED|TRYAGAIN|EXECABORT|MASTERDOWN")

    def __init__(self, role, tag, cluster, seed):
        super().__init__(f"{role} of {{{tag}}}")
        self.tag, self.random = tag, random.Random(f"{seed}-{role}-{tag}")
        self.retries_count = 0
        self._router = Router(cluster, self.random)
        self._records = (self.key(f"{role}:{number}") for number in itertools.count())

    def key(self, name):
        return f"{{{self.tag}}}:{name}"

    def once(self):
        """The first words of a new operation."""
        return ("ONCE", next(self._records), _RECORD_TTL_MS)

    def call(self, *commands, expected_error=None):
        """Repeats one command, or several as a transaction, until it has a reply.

        An error that begins with `expected_error` is returned as text.
        """
        deadline = time.monotonic() + SECONDS_MAX
        while True:
            host = self._router.host_of(self.tag)
            try:
                link = self._router.link_to(host)
                if len(commands) == 1:
                    return link.call(*commands[0])
                link.call("MULTI")
                link.send(*commands, ("EXEC",))
                return [link.reply() for _ in range(len(commands) + 1)][-1]
            except (LinkBroken, Refused) as error:
                if expected_error and str(error).startswith(expected_error):
                    return str(error)
                if isinstance(error, Refused) and not self.retryable.match(str(error)):
                    raise Wrong(f"{commands} at {host}: {error}") from None
                if time.monotonic() > deadline:
                    raise Stuck(f"{commands} at {host}: {error}") from None
                self.retries_count += 1
                self._router.failed(self.tag, host, error)

    def expect(self, wanted, *commands):
        reply = self.call(*commands)
        require(reply == wanted, f"{commands} returned {reply!r}, not {wanted!r}")
