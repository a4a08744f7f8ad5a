"""Chooses the node for a client's next command, and follows MOVED."""

import re
import time

from clients import CALL_SECONDS_MAX
from cluster import PORT
from link import Link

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
