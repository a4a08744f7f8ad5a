"""A RESP2 connection that skips replies, so that the client keeps up with the server."""

import contextlib
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor

from servers.wire import Wire, WireError, encode

_MARK = b"~e~n~d~"
_ECHO = encode("ECHO", _MARK)
_LAST_REPLY = b"$%d\r\n%s\r\n" % (len(_MARK), _MARK)
# Socket buffers take this much, whether or not the server reads.
_BUFFERED_BYTES = 64 << 10
_SCRAP = memoryview(bytearray(1 << 20))


class Pipe(Wire):
    link: socket.socket
    # The start of the latest pipeline's replies, for error messages.
    first_replies = b""

    def pump(self, pipeline: bytes) -> None:
        """Sends a pipeline and an ECHO, and waits for the reply to that."""
        # Two threads cannot share a TLS connection.
        if len(pipeline) <= _BUFFERED_BYTES or isinstance(self.link, ssl.SSLSocket):
            self.link.sendall(pipeline + _ECHO)
            self._skip_replies()
            return
        with ThreadPoolExecutor(1) as pool:
            sent = pool.submit(self.link.sendall, pipeline + _ECHO)
            self._skip_replies()
            sent.result()

    def drain(self) -> None:
        """Skips what has arrived. It fails if the server has closed the connection."""
        timeout = self.link.gettimeout()
        self.link.setblocking(False)
        with contextlib.suppress(BlockingIOError, ssl.SSLWantReadError):
            while True:
                self._receive()
        self.link.settimeout(timeout)

    def _skip_replies(self) -> None:
        self.first_replies = tail = b""
        while not tail.endswith(_LAST_REPLY):
            part = self._receive()
            self.first_replies = self.first_replies or bytes(part[:200])
            tail = tail[-len(_LAST_REPLY) :] + part[-len(_LAST_REPLY) :]

    def _receive(self) -> memoryview:
        if not (count := self.link.recv_into(_SCRAP)):
            raise WireError("connection closed")
        return _SCRAP[:count]
