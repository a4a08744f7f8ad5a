"""Three nodes with Sentinel ports, behind HAProxy with the shipped configuration."""

import contextlib
import enum
import os
import re
import subprocess
import time
from collections.abc import Iterator

import redis
from cluster.nodes import FIRST_PORT, Cluster, eventually
from servers import repository_root

_HAPROXY_FILE = repository_root() / "tools" / "haproxy.cfg"
# Each node's further ports, as distances from its data port.
_SENTINEL, _BALANCER, _HTTP = 20, 30, 40
# Long enough for HAProxy's next check, and for Sentinel clients to subscribe again.
_REJOIN_SECONDS = 1
_TRANSFER_SECONDS_MAX = 30
# The node of the route `FOLLOWER`.
HOME = 3


class Route(enum.Enum):
    """How a client reaches the cluster."""

    FOLLOWER = "follower"
    SENTINEL = "Sentinel"
    HAPROXY = "HAProxy"


class Deployment(Cluster):
    def start(self, node: int) -> None:
        offsets = {"--sentinel-port": _SENTINEL, "--balancer-port": _BALANCER, "--http-port": _HTTP}
        ports = [word for option, offset in offsets.items() for word in (option, str(self.ports[node] + offset))]
        drain = re.search(r"--holdfast-shutdown-drain-ms \d+", _HAPROXY_FILE.read_text())[0]
        super().start(node, *ports, *drain.split())

    def rejoin(self, node: int) -> None:
        self.start(node)
        self.all_follow()
        time.sleep(_REJOIN_SECONDS)

    def transfer_to(self, node: int) -> None:
        def leads() -> bool:
            # It is refused while the node is behind.
            with contextlib.suppress(redis.ResponseError):
                self.ask("RAFT", "TRANSFER", node)
            return self.leader() == node

        eventually(leads, _TRANSFER_SECONDS_MAX)
        self.all_follow()

    def ask(self, *command: str | int):
        with self.client(HOME) as client:
            return client.execute_command(*command)

    def arguments(self, route: Route, *, needs_balancer_port: bool) -> list[str]:
        """The mode and the ports for a program."""
        match route:
            case Route.FOLLOWER:
                return ["direct", str(self.ports[HOME] + (_BALANCER if needs_balancer_port else 0))]
            case Route.SENTINEL:
                return ["sentinel", *(str(port + _SENTINEL) for port in self.ports.values())]
            case Route.HAPROXY:
                return ["direct", str(FIRST_PORT)]

    @contextlib.contextmanager
    def haproxy(self) -> Iterator[None]:
        addresses = {"LISTEN": f"127.0.0.1:{FIRST_PORT}"}
        for node, port in self.ports.items():
            addresses |= {f"NODE_{node}": f"127.0.0.1:{port + _BALANCER}", f"HTTP_PORT_{node}": str(port + _HTTP)}
        defaults = re.findall(r"presetenv (\w+)", _HAPROXY_FILE.read_text())
        assert set(defaults) == set(addresses), "HAProxy would use an example address"
        command = ["haproxy", "-db", "-f", _HAPROXY_FILE]
        with (
            (self.directory / "haproxy.log").open("wb") as log,
            subprocess.Popen(command, env=os.environ | addresses, stdout=log, stderr=log) as process,
        ):
            try:
                eventually(_haproxy_answers)
                yield
            finally:
                process.kill()


def _haproxy_answers() -> bool:
    with contextlib.suppress(redis.ConnectionError), redis.Redis("127.0.0.1", FIRST_PORT) as client:
        return client.ping()
    return False
