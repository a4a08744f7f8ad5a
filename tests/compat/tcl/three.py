"""Three nodes on this machine, of which the suite asks one that follows. Caller: `__main__.py --follower`."""

import concurrent.futures
import contextlib
import pathlib
import socket

from servers import Server

_APART = 100
_EVERY_NODE = pathlib.Path(__file__).resolve().parent / "every_node.tcl"


@contextlib.contextmanager
def follower_of_three(flavour, port, memory, copy):
    """Starts them on ports that are a hundred apart, the first at `port`; yields the server that follows, and all of them.

    `memory` makes a directory for each. The suite's working copy is taught to tell settings to all three.
    """
    ports = [port + _APART * number for number in range(3)]
    listed = " ".join(f"{number + 1}=127.0.0.1:{one}:{one + 3 * _APART}" for number, one in enumerate(ports))
    servers = [
        Server(flavour, extra=("--init", "--node-id", str(number + 1), "--cluster", listed), directory=memory(), port=one, owned=True)
        for number, one in enumerate(ports)
    ]
    try:
        with concurrent.futures.ThreadPoolExecutor(len(servers)) as pool:
            list(pool.map(Server.start, servers))
        follower = next(server for server in servers if _follows(server.port))
        _teach(copy, follower, servers)
        yield follower, servers
    finally:
        for server in servers:
            server.kill()
            server.remove()


def _teach(copy, follower, servers):
    """Adds `every_node.tcl`, which says why, to the suite's client."""
    client = pathlib.Path(copy) / "tests" / "support" / "redis.tcl"
    mark = "\n# for every node\n"
    text = client.read_text(encoding="utf-8").split(mark)[0]
    ports = " ".join(str(server.port) for server in servers if server is not follower)
    directories = " ".join(f"{server.port} {{{server.directory}}}" for server in servers)
    facts = f"set ::every_node::others {{{ports}}}\nset ::every_node::directories {{{directories}}}\n"
    client.write_text(f"{text}{mark}{_EVERY_NODE.read_text()}\n{facts}", encoding="utf-8")


def _follows(port):
    with socket.create_connection(("127.0.0.1", port), timeout=5) as link:
        link.sendall(b"ROLE\r\n")
        return b"slave" in link.recv(4096)
