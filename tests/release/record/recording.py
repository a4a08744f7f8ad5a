"""The effects that a single node logs, with its own digest after each call. `tests/release/README.md` has the format."""

import struct
from collections.abc import Callable, Iterator
from pathlib import Path

from servers.polling import wait_for
from servers.resp3 import Client

BLOCK_BYTES = 4096
FRAME_HEADER_BYTES = 64
RECORD_HEADER = struct.Struct("<4xIB3xB11xQ")
BATCH_HEADER = struct.Struct("<8xIq40x")
ENTRY_RECORD = BATCH_ENTRY = 1


class Recording:
    """It begins with a node that has neither keys nor users. That node must keep its log until `lines` is called."""

    def __init__(self, client: Client, directory: Path) -> None:
        self.client, self.directory = client, directory
        self.level = client.info()["raft_format_level"]
        self.first_index, self.digest = self._state()
        assert int(self.digest, 16) == 0, "the node is not empty"
        self.steps: list[tuple[str, int, str]] = []

    def note(self, label: str) -> bool:
        """Ends a step, if the data has changed since the last one."""
        index, digest = self._state()
        has_changed = digest != self.digest
        if has_changed:
            self.steps.append((label, index, digest))
            self.digest = digest
        return has_changed

    def await_upkeep(self, label: str, is_done: Callable[[], object]) -> None:
        """Notes what the node changes by itself."""
        wait_for(lambda: (self.note(label), is_done())[1], label, pause_seconds=0.01)
        self.note(label)

    def _state(self) -> tuple[int, str]:
        def index() -> int:
            return int(self.client("INFO", "raft").partition("raft_last_log_index:")[2].split()[0])

        def attempt() -> tuple[int, str] | None:
            # The digest's reply waits until all that it covers is in the log.
            before, digest = index(), self.client("DEBUG", "DIGEST")
            return (before, digest) if index() == before else None

        return wait_for(attempt, "a digest between two entries", pause_seconds=0)

    def lines(self) -> Iterator[str]:
        """Of the control effects, only those that raise the level are kept. Booking may depend on no other."""
        entries, first = dict(_entries(self.directory)), self.first_index
        yield _effect_line(0, 0, [b"HOLDFAST.LEVEL", self.level.encode()])
        for label, last, digest in self.steps:
            yield f"# {label.encode('unicode_escape').decode()}"
            for batch in filter(None, (entries[index] for index in range(first + 1, last + 1))):
                parts_count, time_ms = BATCH_HEADER.unpack_from(batch)
                assert parts_count == 1
                for database, words in _effects(batch[BATCH_HEADER.size :]):
                    if words[0] == b"HOLDFAST.LEVEL" or not words[0].startswith(b"HOLDFAST."):
                        yield _effect_line(time_ms, database, words)
            yield f"= {digest}"
            first = last


def _effect_line(time_ms: int, database: int, words: list[bytes]) -> str:
    return " ".join([str(time_ms), str(database), words[0].decode(), *(word.hex() for word in words[1:])])


def _entries(directory: Path) -> Iterator[tuple[int, bytes | None]]:
    """The index of each entry in the log, and its batch if it has one."""
    log = b"".join(segment.read_bytes()[BLOCK_BYTES:] for segment in sorted(directory.glob("wal/*.seg")))
    for frame in range(0, len(log), BLOCK_BYTES):
        magic, records_count = struct.unpack_from("<4s4xI", log, frame)
        at = frame + FRAME_HEADER_BYTES
        for _ in range(records_count if magic == b"HFRF" else 0):
            size, record_kind, entry_kind, index = RECORD_HEADER.unpack_from(log, at)
            at += RECORD_HEADER.size
            if record_kind == ENTRY_RECORD:
                yield index, log[at : at + size] if entry_kind == BATCH_ENTRY else None
            at += size + -size % 8


def _effects(body: bytes) -> Iterator[tuple[int, list[bytes]]]:
    database = 0
    while body:
        if body.startswith(b"@"):
            database, body = int.from_bytes(body[1:5], "little"), body[5:]
            continue
        count, body = body[1:].split(b"\r\n", 1)
        words = []
        for _ in range(int(count)):
            size, body = body[1:].split(b"\r\n", 1)
            words.append(body[: int(size)])
            body = body[int(size) + 2 :]
        yield database, words
