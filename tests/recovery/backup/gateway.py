"""An HTTP proxy in front of the S3 server, which records requests and answers some with an error."""

import http.client
import threading
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

# An HTTP status and S3's error code.
Fault = tuple[int, str]
SLOW_DOWN = (503, "SlowDown")
STALL = (0, "no response")
HALF_A_BODY = (0, "a response that stops")


@dataclass
class Request:
    method: str
    path: str
    headers: Message
    body: bytes


class Gateway(ThreadingHTTPServer):
    def __init__(self, target_port: int) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.target_port = target_port
        self.requests: list[Request] = []
        self.fault: Callable[[Request], Fault | None] = lambda _: None
        self.variables = {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}"}
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()

    def count(self, method: str, text: str) -> int:
        return sum(request.method == method and text in request.path for request in self.requests)

    def handle_error(self, *_: object) -> None:
        """Clients time out and are killed."""


class _Handler(BaseHTTPRequestHandler):
    server: Gateway

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        request = Request(self.command, self.path, self.headers, body)
        self.server.requests.append(request)
        fault = self.server.fault(request)
        if fault in (None, HALF_A_BODY):
            content = self._forward(request)
            self.wfile.write(content[: len(content) // 2] if fault else content)
        elif fault != STALL:
            self.send_response(fault[0])
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(f"<Error><Code>{fault[1]}</Code><Message>injected</Message></Error>".encode())
        if fault in (STALL, HALF_A_BODY):
            # Until the client hangs up.
            self.rfile.read(1)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def _forward(self, request: Request) -> bytes:
        """Sends the headers of the server's response, and returns its body."""
        connection = http.client.HTTPConnection("127.0.0.1", self.server.target_port)
        connection.request(request.method, request.path, request.body, dict(request.headers))
        response = connection.getresponse()
        content = response.read()
        connection.close()
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in ("transfer-encoding", "connection"):
                self.send_header(name, value)
        self.end_headers()
        return content

    def log_message(self, *_: object) -> None:
        pass
