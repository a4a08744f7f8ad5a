"""Keys that arrive in pieces: uploads that end before, across and after a snapshot, and others that never end."""

from collections.abc import Iterable

from servers.resp3 import Client

# The command that makes a piece of each type. A long element keeps a piece out of the packed encodings.
PIECES = {
    "list": "RPUSH piece {text}",
    "set": "SADD piece {text}",
    "hash": "HSET piece {text} {number}",
    "zset": "ZADD piece {number}.5 {text}",
    "stream": "XADD piece {number} field {text}",
}
# DUMP cannot make a further piece of the other types. Those of a slot move cover them.
CONTINUED = ("set", "hash", "zset")
DATABASE = 7
EXPIRES_AT_MS = 32_503_680_000_321


class Uploads:
    """Uploads of every type. They have their own connection to the leader, whose end would drop them."""

    def __init__(self, leader: Client) -> None:
        self.client = Client(leader.socket.getpeername()[1])
        self.client("SELECT", DATABASE)

    def before_snapshot(self) -> None:
        for name in ("snapshot_uploaded", "both_uploaded", "both_dropped", "both_unfinished"):
            self._begin(name)
        self._end("snapshot_uploaded")

    def after_snapshot(self) -> None:
        for name in ("log_uploaded", "log_unfinished"):
            self._begin(name)
        self._end("both_uploaded")
        self._end("log_uploaded")
        self._send("both_unfinished", CONTINUED, "ADD", 3)
        for kind in PIECES:
            self.client("RESTORE", f"both_dropped-{kind}", 0, "", "PIECES", "DROP", 1)

    def _begin(self, name: str) -> None:
        self._send(name, PIECES, "BEGIN", 1)
        self._send(name, CONTINUED, "ADD", 2)

    def _end(self, name: str) -> None:
        self._send(name, CONTINUED, "ADD", 3)
        for kind in PIECES:
            length = 3 if kind in CONTINUED else 1
            self.client("RESTORE", f"{name}-{kind}", EXPIRES_AT_MS, length, "PIECES", "END", 1, "ABSTTL")

    def _send(self, name: str, kinds: Iterable[str], step: str, number: int) -> None:
        for kind in kinds:
            self.client(*PIECES[kind].format(number=number, text=str(number) * 70).split())
            piece = self.client("DUMP", "piece")
            self.client("DEL", "piece")
            self.client("RESTORE", f"{name}-{kind}", 0, piece, "PIECES", step, 1)
