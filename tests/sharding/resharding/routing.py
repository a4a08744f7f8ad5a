"""Clients that follow MOVED, and record a history for the linearizability checker of `tests/faults`."""

import time

from servers.imports import importing_from
from servers.shards import spread_tags

with importing_from("faults"):
    from clients import Board, Client, Declined
    from history import OK, REFUSED, UNKNOWN
    from link import LinkBroken, Refused
    from router import Router

# All objects live in these few slots, which the operator keeps moving.
TAGS = spread_tags(6)
_PAUSE_SECONDS = 0.01


class TaggedBoard(Board):
    def _name(self, kind, number):
        return f"{kind}:{number}{{{TAGS[number % len(TAGS)]}}}"


class RoutingClient(Client):
    """Every other client reads at random nodes of any shard, after READONLY LINEARIZABLE."""

    def __init__(self, number, cluster, history, board, seed):
        super().__init__(number, cluster, history, board, seed)
        self._reads_anywhere = number % 2 == 1
        self._router = Router(cluster, self.random, ("READONLY", "LINEARIZABLE") if self._reads_anywhere else ())
        self._next_host = None

    def read(self, target):
        if self._reads_anywhere and self.random.random() < 0.5:
            self._next_host = self._router.any_host()
        return super().read(target)

    def attempt(self, target, kind, arguments, call):
        # A route changes only after a failure, so WATCH and the EXEC that follows it share a connection.
        tag = target[target.index("{") :]
        host, self._next_host = self._next_host or self._router.host_of(tag), None
        time.sleep(_PAUSE_SECONDS)
        try:
            link = self._router.link_to(host)
        except (LinkBroken, Refused) as error:
            self._router.failed(tag, host, error)
            return False, None
        node = int(host.rpartition(".")[2])
        operation = self.history.begin(f"{self._number}.{self._lives}", target, kind, arguments, node)
        try:
            result = call(link)
        except (LinkBroken, Refused) as error:
            self.history.end(operation, REFUSED if isinstance(error, Refused) else UNKNOWN, note=str(error))
            self._lives += isinstance(error, LinkBroken)
            if not isinstance(error, Declined):
                self._router.failed(tag, host, error)
            return False, None
        self.history.end(operation, OK, result)
        return True, result
