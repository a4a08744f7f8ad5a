"""A TCP proxy in front of the S3 server, which cuts or stalls connections."""

import contextlib
import socket
import threading


class Proxy:
    """Forwards until a fault is set. The faults count the bytes that clients send."""

    def __init__(self, target_port):
        self.target_port = target_port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.is_down = False
        self.cut_every_bytes = None
        self.stall_after_bytes = None
        self.cuts = 0
        self.stalled = threading.Event()
        self._bytes = 0
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client):
        with client, socket.create_connection(("127.0.0.1", self.target_port)) as server:
            for link in (client, server):
                link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = threading.Thread(target=_pump, args=(server, client, lambda data: data), daemon=True)
            replies.start()
            _pump(client, server, self._filter)
            replies.join()

    def _filter(self, data):
        """What to forward; `None` cuts the connection."""
        self._bytes += len(data)
        if self.stall_after_bytes is not None and self._bytes > self.stall_after_bytes:
            self.stalled.set()
            return b""
        if self.is_down or (self.cut_every_bytes is not None and self._bytes > self.cut_every_bytes):
            self._bytes = 0
            self.cuts += 1
            return None
        return data


def _pump(source, sink, change):
    with contextlib.suppress(OSError):
        while (data := source.recv(1 << 16)) and (data := change(data)) is not None:
            sink.sendall(data)
    for link in (source, sink):
        with contextlib.suppress(OSError):
            link.shutdown(socket.SHUT_RDWR)
