"""Keeps a library's tests away from whatever else runs on this machine or its network. For pytest plugins.

Many tests ignore the URL and connect to the default port, which is mapped to the server under test. A test may also
connect to a socket that it has bound itself. Every other address is refused, and no name is looked up but `localhost`.
"""

import errno
import ipaddress
import socket
import weakref
from typing import Any

_DEFAULT_PORT = 6379
_LOOPBACK = ("127.0.0.1", "localhost")


def confine(port: int) -> None:
    """Replaces the functions of `socket` through which connections are made. `port` is the server's."""
    bind, connect, look_up = socket.socket.bind, socket.socket.connect, socket.getaddrinfo
    bound: weakref.WeakSet[socket.socket] = weakref.WeakSet()

    def binding(self: socket.socket, address: Any) -> None:
        bind(self, address)
        bound.add(self)

    def connecting(self: socket.socket, address: Any) -> None:
        own = [other.getsockname() for other in list(bound) if other.fileno() >= 0]
        if isinstance(address, tuple) and address[0] in _LOOPBACK and address[1] in (port, _DEFAULT_PORT):
            return connect(self, ("127.0.0.1", port))
        if isinstance(address, tuple) and address[0] in _LOOPBACK:
            address = ("127.0.0.1", address[1])
        if address in own:
            return connect(self, address)
        if self.family == socket.AF_UNIX:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory")
        raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")

    def connecting_with_status(self: socket.socket, address: Any) -> int:
        try:
            connecting(self, address)
        except OSError as error:
            return error.errno or errno.EIO
        return 0

    def looking_up(host: Any, *arguments: Any, **options: Any) -> Any:
        if host == "localhost":
            host = "127.0.0.1"
        if host is not None and not _is_address(host):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return look_up(host, *arguments, **options)

    socket.socket.bind, socket.getaddrinfo = binding, looking_up
    socket.socket.connect, socket.socket.connect_ex = connecting, connecting_with_status


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
