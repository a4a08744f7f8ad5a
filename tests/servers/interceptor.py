"""A proxy that lets a test act at an exact point of a doctor's run."""

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator


@contextlib.contextmanager
def intercepting(port: int, before: Callable[[bytes], object]) -> Iterator[str]:
    """Yields a URL for the node at `port`. `before` gets each request before it arrives there."""

    class Relay(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as node:
                while True:
                    source = select.select([self.request, node], [], [])[0][0]
                    if not (data := source.recv(1 << 20)):
                        return
                    if source is self.request:
                        before(data)
                    (node if source is self.request else self.request).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield f"redis://127.0.0.1:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()
