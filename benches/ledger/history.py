"""What a long history costs on one node at the default size of volumes: memory, disk, old reads, a restart and the audit."""

import random
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median

from costs import NO_VOLUMES, Row
from resp_ledgers import JOURNAL, LEDGER, BuiltIn, entries_count
from servers import Server, flavour_of
from servers.generators import load_generator
from servers.resp3 import Client

_SHORT_MEMORY = ("--holdfast-ledger-id-seconds", "2")
# It pays every transfer.
_HOT_ACCOUNT = "hot"
_FIRST_ID_TAIL = "-7000-8000-000000000001"
_DEPTH, _CLIENTS_COUNT = 100, 8
_STAGES_COUNT = 5
_READS_COUNT = 200
_PAGE_LINES_COUNT = 100


def measure(binary: str, doctor: Path, accounts_count: int, transfers_count: int) -> Iterator[Row]:
    with Server(flavour_of(binary), extra=_SHORT_MEMORY) as server:
        with Client(server.port) as client:
            ledger = _HotLedger(server.port, accounts_count, load_generator("transfer-load"))
            first_ms = int(1000 * time.time())
            first_id = f"{first_ms >> 16:08x}-{first_ms & 0xFFFF:04x}{_FIRST_ID_TAIL}"
            client("LEDGER.TRANSFER", LEDGER, first_id, _HOT_ACCOUNT, "0000001", 1, "REF", "first")
            yield _memory_while_growing(ledger, client, accounts_count + transfers_count)
            yield from _old_reads(client, first_id, first_ms)
            count = entries_count(client)
            disk_bytes = sum(it.stat().st_size for it in Path(server.directory).glob("volumes/*.vol"))
            closed_count = count - client("XLEN", JOURNAL)
            yield "Bytes of disk for an entry", f"{disk_bytes / max(closed_count, 1):.0f}"
            yield "A snapshot", f"{_seconds(lambda: client('SAVE')):.2f} s"
        server.kill()
        yield "A restart", f"{_seconds(server.start):.2f} s"
        audit = [str(doctor), "ledger", "audit", f"redis://127.0.0.1:{server.port}", LEDGER]
        yield "Entries that the audit reads in a second", f"{count / _seconds(lambda: subprocess.run(audit, check=True, capture_output=True)):,.0f}"
    yield _rate_with_volumes(binary, accounts_count)


class _HotLedger(BuiltIn):
    def _open(self, client: Client) -> str:
        super()._open(client)
        client("LEDGER.OPEN", LEDGER, _HOT_ACCOUNT, "EUR", "OVERDRAFT", "UNLIMITED")
        return f"LEDGER.TRANSFER {LEDGER} <uuid> {_HOT_ACCOUNT} <payee> $$"


def _seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def _memory_while_growing(ledger: BuiltIn, client: Client, count: int) -> Row:
    peaks = [0] * _STAGES_COUNT
    while (done := entries_count(client)) < count:
        ledger.run(_DEPTH, 1, _CLIENTS_COUNT)
        stage = done * _STAGES_COUNT // count
        peaks[stage] = max(peaks[stage], int(client.info()["used_memory"]))
    return f"Peak MB in each fifth of {done:,} entries", ", ".join(f"{it / 1e6:.0f}" for it in peaks)


def _old_reads(client: Client, first_id: str, first_ms: int) -> Iterator[Row]:
    """Round trips. The moments lie in the older half of the history."""
    middle_ms = (first_ms + int(1000 * time.time())) // 2
    moments = random.Random(0)
    reads: dict[str, Callable[[], object]] = {
        "GET of the oldest payment": lambda: client("LEDGER.GET", LEDGER, first_id)["legs"],
        "FIND of the oldest payment": lambda: client("LEDGER.FIND", LEDGER, "first")[1][0],
        f"A page of {_PAGE_LINES_COUNT} old lines": lambda: client(
            "LEDGER.STATEMENT", LEDGER, _HOT_ACCOUNT, "TO", moments.randrange(first_ms, middle_ms), "COUNT", _PAGE_LINES_COUNT
        ),
        "An old balance": lambda: client("LEDGER.BALANCE", LEDGER, _HOT_ACCOUNT, "AT", moments.randrange(first_ms, middle_ms)),
    }
    for title, read in reads.items():
        yield title, f"{1000 * median(_seconds(read) for _ in range(_READS_COUNT)):.2f} ms"


def _rate_with_volumes(binary: str, accounts_count: int) -> Row:
    def rate(*options: str) -> float:
        with Server(flavour_of(binary), extra=(*_SHORT_MEMORY, *options)) as server:
            return _HotLedger(server.port, accounts_count, load_generator("transfer-load")).run(_DEPTH, 4, _CLIENTS_COUNT).per_second

    ours, without = (median(rates) for rates in zip(*((rate(), rate(*NO_VOLUMES)) for _ in range(3)), strict=True))
    return "Transfers a second with volumes, and without", f"{ours:,.0f}, {without:,.0f}"
