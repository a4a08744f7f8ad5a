"""Three nodes with Sentinel ports, behind HAProxy with the shipped configuration."""

import contextlib
import enum
import os
import re
import time
from collections.abc import Iterator

import redis
from servers import free_port, repository_root
from servers.children import spawned
from servers.group import Group, Node
from servers.polling import wait_for

_HAPROXY_FILE = repository_root() / "tools" / "haproxy.cfg"
# Each node's further ports, as distances from its data port.
_SENTINEL, _BALANCER = 80, 100
# Long enough for HAProxy's next check, and for Sentinel clients to subscribe again.
_REJOIN_SECONDS = 1
_TRANSFER_SECONDS_MAX = 30


class Route(enum.Enum):
    """How a client reaches the cluster."""

    FOLLOWER = "follower"
    SENTINEL = "Sentinel"
    HAPROXY = "HAProxy"


class Deployment(Group):
    def __init__(self, binary: str) -> None:
        drain = re.search(r"--holdfast-shutdown-drain-ms \d+", _HAPROXY_FILE.read_text())[0]
        super().__init__(binary, options=drain.split())
        for node in self.nodes:
            node.extra += ("--sentinel-port", str(node.port + _SENTINEL), "--balancer-port", str(node.port + _BALANCER))
            node.enable_http()
        # The node of the route `FOLLOWER`.
        self.home = self.nodes[-1]
        self._haproxy_port = free_port()

    def rejoin(self, node: Node) -> None:
        self.restart(node)
        time.sleep(_REJOIN_SECONDS)

    def transfer_to(self, node: Node) -> None:
        def leads() -> bool:
            # It is refused while the node is behind.
            with contextlib.suppress(redis.ResponseError):
                self.ask("RAFT", "TRANSFER", node.id)
            return self.leader() == node

        wait_for(leads, f"node {node.id} to lead", _TRANSFER_SECONDS_MAX)
        self.followers()

    def ask(self, *command: str | int):
        with self.home.redis_py() as client:
            return client.execute_command(*command)

    def arguments(self, route: Route, *, needs_balancer_port: bool) -> list[str]:
        """The mode and the ports for a program."""
        match route:
            case Route.FOLLOWER:
                return ["direct", str(self.home.port + (_BALANCER if needs_balancer_port else 0))]
            case Route.SENTINEL:
                return ["sentinel", *(str(node.port + _SENTINEL) for node in self.nodes)]
            case Route.HAPROXY:
                return ["direct", str(self._haproxy_port)]

    @contextlib.contextmanager
    def haproxy(self) -> Iterator[None]:
        addresses = {"LISTEN": f"127.0.0.1:{self._haproxy_port}"}
        for node in self.nodes:
            addresses[f"NODE_{node.id}"] = f"127.0.0.1:{node.port + _BALANCER}"
            addresses[f"HTTP_PORT_{node.id}"] = str(node.http_port)
        defaults = re.findall(r"presetenv (\w+)", _HAPROXY_FILE.read_text())
        assert set(defaults) == set(addresses), "HAProxy would use an example address"
        command = ["haproxy", "-db", "-f", _HAPROXY_FILE]
        with (
            (self.directory / "haproxy.log").open("wb") as log,
            spawned(command, env=os.environ | addresses, stdout=log, stderr=log),
        ):
            with redis.Redis("127.0.0.1", self._haproxy_port) as client:
                wait_for(client.ping, "HAProxy", tolerated=redis.ConnectionError)
            yield
