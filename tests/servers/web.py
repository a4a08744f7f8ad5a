"""HTTP GET, never through a proxy."""

import contextlib
import http.client
from typing import Any, NamedTuple


class Response(NamedTuple):
    status: int
    text: str


def fetch(port: int, path: str, *, host: str = "127.0.0.1", seconds: float = 60, **headers: str) -> Response:
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=seconds)) as connection:
        connection.request("GET", path, headers=headers)
        response = connection.getresponse()
        return Response(response.status, response.read().decode())


def get(port: int, path: str, **options: Any) -> str:
    """The text. Any status but 200 raises `OSError`."""
    status, text = fetch(port, path, **options)
    if status != 200:
        raise OSError(f"GET {path}: {status} {text}")
    return text
