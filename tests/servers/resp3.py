"""A RESP3 client whose replies are JSON values, for the programs that record fixtures or operate shards.

Bytes become the characters U+0000 to U+00FF, maps become objects, sets become sorted arrays, and
doubles stay text. `tests/release/client.rs` reads replies in the same way.
"""

import json
import socket

from .wire import encode


class ReplyError(RuntimeError):
    """The server answered with an error."""


class Client:
    """One connection to a server on this machine."""

    def __init__(self, port, host="127.0.0.1", timeout=60):
        self.socket = socket.create_connection((host, port), timeout=timeout)
        self.stream = self.socket.makefile("rb")
        try:
            self("HELLO", 3)
        except (OSError, ReplyError):
            self.__exit__()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stream.close()
        self.socket.close()

    def __call__(self, *arguments):
        """Sends one command and returns its reply."""
        self.socket.sendall(encode(*(str(argument).encode("latin-1") for argument in arguments)))
        try:
            return self._read()
        except ReplyError as error:
            raise ReplyError(f"{str(arguments)[:200]}: {error}") from None

    def info(self):
        """Every INFO field, by name."""
        return parse_info(self("INFO", "everything"))

    def _read(self):
        line = self.stream.readline().decode("latin-1")
        if not line:
            raise ConnectionError("the server closed the connection")
        kind, rest = line[0], line[1:-2]
        match kind:
            case "-":
                raise ReplyError(rest)
            case "+" | "," | "(":
                return rest
            case ":":
                return int(rest)
            case "#":
                return rest == "t"
            case "_":
                return None
            case "$" | "=":
                text = self.stream.read(int(rest) + 2)[:-2].decode("latin-1")
                return text if kind == "$" else text[len("txt:") :]
            case "*":
                return [self._read() for _ in range(int(rest))]
            case "~":
                return sorted((self._read() for _ in range(int(rest))), key=_set_order)
            case "%":
                return {str(self._read()): self._read() for _ in range(int(rest))}
        raise ValueError(f"not RESP3: {line!r}")


def parse_info(text):
    """The fields of a reply to INFO, by name."""
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line)


def _set_order(member):
    return member if isinstance(member, str) else json.dumps(member)
