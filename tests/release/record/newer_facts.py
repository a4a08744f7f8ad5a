"""Records the forms of a ledger's facts that format level 10 has added.

    cd tests && python3 -m release.record.newer_facts SERVER PORT fixtures/facts-level-10.txt
"""

import sys
import tempfile
from pathlib import Path

from .nodes import Nodes
from .recording import Recording

# More than a ledger searches without an index.
HOLDS_COUNT = 260
HASH = "c0ffee00-0000-7abc-8def-000000000001"
# A line is a transaction. Its calls lack `LEDGER.` and the ledger's name.
STEPS = [
    "OPEN bank EUR OVERDRAFT UNLIMITED; OPEN ann EUR; OPEN shop EUR",
    f"TRANSFER {HASH} bank ann 1000 REF C0FFEE00-0000-4abc-8def-000000000002",
    "ALLOW * * *",
    "ALLOW app ann sh?p",
    "ALLOW app ann sh?p FORCE",
    "REVOKE * * *; REVOKE app ann sh?p",
    "SEAL 2025-11-30",
    "SEAL 2025-12-31",
    "HOLD dated ann shop 5 MEMO Hotel; CAPTURE dated 4 DATE 2026-01-01",
    "REVERSE back dated",
    "; ".join(f"HOLD {number} ann shop 1" for number in range(HOLDS_COUNT)),
    "CAPTURE 0; VOID 1; TRANSFER parcel ann shop 0.5 AGAINST 2; TRANSFER whole ann shop 1 AGAINST 3",
]


def record(server: Path, port: int, directory: Path) -> list[str]:
    with Nodes(server, port, [directory]) as nodes:
        client = nodes.clients()[0]
        recording = Recording(client, directory)
        for step in STEPS:
            client("MULTI")
            for verb, *words in map(str.split, step.split(";")):
                client(f"LEDGER.{verb}", "books", *words)
            replies = client("EXEC")
            assert all(isinstance(it, str | int) for it in replies), (step, replies)
            assert recording.note(step[:100])
        client("CONFIG", "SET", "holdfast-ledger-journal-bytes", "8kb")
        recording.await_upkeep("close volumes", lambda: any(directory.glob("volumes/*.vol")))
        volume = min(directory.glob("volumes/*.vol"))
        client("MULTI")
        client("LEDGER.WRITEOFF", "books", volume.stem)
        client("LEDGER.VOLUME", "books", volume.read_bytes().decode("latin-1"))
        client("LEDGER.WRITEOFF", "books", volume.stem)
        assert client("EXEC") == [1, "OK", 1]
        assert recording.note("WRITEOFF; VOLUME; WRITEOFF")
        return list(recording.lines())


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        lines = record(Path(sys.argv[1]), int(sys.argv[2]), Path(scratch) / "node-1")
    Path(sys.argv[3]).write_text("".join(f"{line}\n" for line in lines))
