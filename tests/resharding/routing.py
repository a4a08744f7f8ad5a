"""Clients that follow MOVED, and record a history for the linearizability checker of `tests/faults`."""

import re
import time

from clients import CALL_SECONDS_MAX, Board, Client, Declined
from cluster import PORT
from history import OK, REFUSED, UNKNOWN
from link import Link, LinkBroken, Refused
from servers.shards import spread_tags

# All objects live in these few slots, which the operator keeps moving.
TAGS = spread_tags(6)
_PAUSE_SECONDS = 0.01


class Router:
    """Connections of one client, and the node that it believes to serve each hash tag."""

    def __init__(self, cluster, random, greeting=()):
        self._cluster, self._random, self._greeting = cluster, random, greeting
        self._routes, self._links = {}, {}

    def host_of(self, tag):
        return self._routes.setdefault(tag, self.any_host())

    def any_host(self):
        return self._random.choice(self._cluster.joined).host

    def link_to(self, host):
        if host not in self._links:
            self._links[host] = Link(host, PORT, CALL_SECONDS_MAX)
            if self._greeting:
                self._links[host].call(*self._greeting)
        return self._links[host]

    def failed(self, tag, host, error):
        """Closes the connection, which may be within a transaction, and chooses the next node."""
        if link := self._links.pop(host, None):
            link.close()
        if moved := re.match(r"MOVED \d+ (\S+):\d+$", str(error)):
            self._routes[tag] = moved[1]
        else:
            self._routes[tag] = self.any_host()
            time.sleep(_PAUSE_SECONDS)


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
