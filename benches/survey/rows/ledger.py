"""The ledger's commands, the doctor's work on a ledger, and journal archives. The size is the number of transfers."""

import random
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

from servers.polling import wait_for

from ..commands import Command, bulk, names
from ..programs import doctor
from ..steps import Numbered, Repeat, Step, baseline, rows
from ..table import Baseline, Measure, Row, Scale, Section, Sections, Unit
from ..testbed import Testbed

_JOURNAL = "hf-ledger:{w}:journal"
_NO_VOLUMES = ("--holdfast-ledger-journal-bytes", "1024gb")
# About what an entry takes in memory.
_ENTRY_BYTES = 84
# The writes of a transfer, without its checks.
_PLAIN_TRANSFER = (
    "MULTI; SET id:{0}<i> 1 NX; HINCRBY balances a0 -1; HINCRBY balances a<r> 1;"
    " XADD plain * id {0}<i> from a0 to a<r> amount 1; EXEC"
)


def sections(scale: Scale) -> Sections:
    for n in scale.tenfold(10_000):
        yield _in_memory(n)
        yield _history(n)
    for n in scale.tenfold(30_000):
        yield _archive(n)


def _in_memory(n: int) -> Section:
    def fill() -> Iterator[Command]:
        yield from _books("w", n)
        yield "HSET h a 1 b 2 c 3 d 4 e 5 f 6 g 7"
        yield from bulk("HSET balances", ((account, 0) for account in names("a", n)))

    return Section("ledger", n, _reads(n) + _doctor_rows(n) + _writes(n), fill, options=_NO_VOLUMES)


def _books(ledger: str, n: int) -> Iterator[Command]:
    """The account a0 pays n/10 others n times. Ten transfers share a reference, and n/10 holds are open."""
    yield from (f"LEDGER.OPEN {ledger} {account} EUR OVERDRAFT UNLIMITED" for account in names("a", n // 10))
    yield from (f"LEDGER.HOLD {ledger} {hold} a0 a1 1000000" for hold in names("open", n // 10))
    for i in range(n):
        yield f"LEDGER.TRANSFER {ledger} t{i} a0 a{random.randrange(1, n // 10)} 1000 REF r{i // 10}"


def _balance_at(n: int) -> Measure:
    def measure(bed: Testbed) -> float:
        moment = bed.nodes[0].call("LEDGER.GET", "w", f"t{n // 4}")["time"]
        return Repeat(f"LEDGER.BALANCE w a0 AT {moment}")(bed)

    return measure


def _reads(n: int) -> list[Row]:
    records = {
        "LEDGER.BALANCE": "LEDGER.BALANCE w a0",
        "LEDGER.ACCOUNT": "LEDGER.ACCOUNT w a0",
        "LEDGER.GET": "LEDGER.GET w t<r>",
        "LEDGER.GET of a hold": "LEDGER.GET w open1",
        "LEDGER.GET of an unknown id": "LEDGER.GET w none<r>",
        "LEDGER.FIND of 10": f"LEDGER.FIND w r{n // 20}",
        "LEDGER.TRANSFER again": "LEDGER.TRANSFER w same a0 a1 1",
    }
    scans = {
        "LEDGER.SCAN of 100 accounts": "LEDGER.SCAN w 0 ACCOUNTS COUNT 100",
        "LEDGER.SCAN of 100 holds": "LEDGER.SCAN w 0 HOLDS COUNT 100",
    }
    record, page = baseline("HGETALL of 7", "HGETALL h"), baseline("XRANGE of 100", f"XRANGE {_JOURNAL} - + COUNT 100")
    return [
        *rows(records, record),
        Row("LEDGER.BALANCE AT", _balance_at(n), record),
        Row("LEDGER.STATEMENT of 100", Repeat("LEDGER.STATEMENT w a0"), page),
        *rows(scans, baseline("HSCAN of 100", "HSCAN hf-ledger:{w}:accounts 0 COUNT 100")),
    ]


def _uuid7() -> uuid.UUID:
    version_and_variant = 7 << 76 | 2 << 62
    return uuid.UUID(int=time.time_ns() // 10**6 << 80 | version_and_variant | random.getrandbits(62))


def _writes(n: int) -> list[Row]:
    """The baseline has one plain transaction for each call."""
    calls: dict[str, Step] = {
        "LEDGER.TRANSFER": "LEDGER.TRANSFER w new<i> a0 a1 1",
        "LEDGER.TRANSFER with a UUIDv7": Numbered(lambda _: f"LEDGER.TRANSFER w {_uuid7()} a0 a1 1"),
        "LEDGER.TRANSFER with all terms": "LEDGER.TRANSFER w terms<i> a0 a1 1 MEMO rent REF o<i> DATE 2027-01-31 FORCE",
        "LEDGER.TRANSFER of 4 legs": "LEDGER.TRANSFER w legs<i> a0 a1 4 AND a1 a2 3 AND a2 a3 2 AND a3 a4 1",
        "LEDGER.TRANSFER AGAINST a hold": "LEDGER.TRANSFER w part<i> a0 a1 1 AGAINST open0",
        "LEDGER.REVERSE of a part": "LEDGER.REVERSE w back<i> t<r> AMOUNTS 1 0.01",
        "LEDGER.HOLD and CAPTURE": "LEDGER.HOLD w paid<i> a0 a1 1 EX 999; LEDGER.CAPTURE w paid<i>",
        "LEDGER.HOLD and VOID": "LEDGER.HOLD w void<i> a0 a1 1 EX 999; LEDGER.VOID w void<i>",
        "LEDGER.OPEN": "LEDGER.OPEN w opened<i> EUR",
        "LEDGER.SET": "LEDGER.SET w a5 OVERDRAFT 1<i>",
    }
    table = []
    for number, (name, step) in enumerate(calls.items()):
        calls_count = 1 + str(step).count(";")
        plain = ";".join(_PLAIN_TRANSFER.format(f"{number}:{call}:") for call in range(calls_count))
        table.append(Row(name, Repeat(step), baseline("plain MULTI", plain)))

    drop = Repeat("LEDGER.DROP other", before=lambda: _books("other", n))
    delete = Repeat("DEL ids", before=lambda: bulk("HSET ids", ((key, 1) for key in names("t", n))))
    return [*table, Row("LEDGER.DROP, per transfer", drop, Baseline("DEL of a hash", delete), per=n)]


def _ledger_job(command: str, *words: str) -> Measure:
    def measure(bed: Testbed) -> float:
        micros = doctor(bed, "ledger", command, bed.url, "w", *words)
        bed.require_no_errors("NOACCOUNT")  # The doctor asks for an account that need not exist.
        return micros

    return measure


def _doctor_rows(n: int) -> list[Row]:
    """The costs include the server's."""

    def export(suffix: str) -> Measure:
        return lambda bed: _ledger_job("export", "--output", f"{bed.new_path()}.{suffix}")(bed)

    def restore(bed: Testbed) -> float:
        moment = ("--to-index", str(bed.count("raft", "raft_applied_index")))
        bed.run("LEDGER.TRANSFER w mistake a0 a1 1")
        target = ("--pattern", "w", "--replace", "--into", bed.url)
        micros = doctor(bed, "restore", bed.nodes[0].directory, *moment, *target)
        bed.require_no_errors("ERR")  # The doctor probes RESTORE and LEDGER.RESTORE.
        if bed.nodes[0].call("LEDGER.GET", "w", "mistake")["state"] != "voided":
            raise RuntimeError("the ledger was not restored")
        return micros

    jobs = {
        "audit": _ledger_job("audit"),
        "statement": _ledger_job("statement", "a0"),
        "balances": _ledger_job("balances"),
        "export as CSV": export("csv"),
        "export as Parquet": export("parquet"),
        "restore": restore,
    }
    read_all = baseline("XRANGE of all", f"XRANGE {_JOURNAL} - +")
    return [Row(f"doctor's {name}, per transfer", measure, read_all, per=n) for name, measure in jobs.items()]


def _history(n: int) -> Section:
    """At most a tenth of the entries is in memory, and the rest in volumes. The baselines read entries in memory."""

    def await_volumes(bed: Testbed) -> None:
        wait_for(lambda: int(bed.client.command("XLEN", _JOURNAL)) < n // 2, "the volumes")

    entry = baseline("XRANGE of 1", f"XRANGE {_JOURNAL} - + COUNT 1")
    old = {
        "LEDGER.GET from a volume": "LEDGER.GET w t7",
        "LEDGER.FIND in a volume": "LEDGER.FIND w r1",
        "LEDGER.REVERSE from a volume": "LEDGER.REVERSE w back<i> t7 AMOUNTS 1 0.01",
    }
    table = [
        Row("doctor's audit with volumes, per transfer", _divided(_ledger_job("audit"), n), entry),
        Row("LEDGER.BALANCE AT, from a volume", _balance_at(n), entry),
        Row("LEDGER.STATEMENT from a volume, per line", _divided(Repeat("LEDGER.STATEMENT w a0"), 100), entry),
        *rows(old, entry),
    ]
    options = ("--holdfast-ledger-journal-bytes", str(max(1024, n * _ENTRY_BYTES // 10)))
    return Section("ledger", n, table, lambda: _books("w", n), await_volumes, options)


def _divided(measure: Measure, count: int) -> Measure:
    """Unlike `per`, it leaves the baseline whole."""
    return lambda bed: measure(bed) / count


def _archive(n: int) -> Section:
    """Each row archives a copy of a stream of transfers with UUIDs."""

    def fill() -> Iterator[Command]:
        for i in range(n):
            payer, payee, amount = (random.randrange(100_000) for _ in range(3))
            fields = (
                f"id {uuid.UUID(bytes=random.randbytes(16))} from account:{payer} to account:{payee} amount {amount}"
            )
            yield f"XADD source {1_700_000_000_000 + 10 * i}-0 {fields}"

    def archive(bed: Testbed, path: Path) -> float:
        key = f"journal:{path.name}"
        bed.run(f"COPY source {key}")
        micros = doctor(bed, "journal", "archive", bed.url, "--to", path, "--pattern", key)
        if int(bed.client.command("XLEN", key)):
            raise RuntimeError("not every entry was archived")
        return micros

    def of_an_archive(measure: Callable[[Testbed, Path], float]) -> Measure:
        def archive_and_measure(bed: Testbed) -> float:
            archive(bed, path := bed.new_path())
            return measure(bed, path)

        return archive_and_measure

    jobs = {
        "archive": lambda bed: archive(bed, bed.new_path()),
        "read": of_an_archive(lambda bed, path: doctor(bed, "journal", "read", path, f"journal:{path.name}")),
        "check": of_an_archive(lambda bed, path: doctor(bed, "check", path)),
    }
    disk = of_an_archive(lambda _, path: sum(file.stat().st_size for file in path.rglob("*.zst")))
    memory = Baseline("in memory", lambda bed: int(bed.client.command("MEMORY", "USAGE", "source", "SAMPLES", 0)))
    read_all = baseline("XRANGE of all", "XRANGE source - +")
    table = [Row(f"{name}, per entry", measure, read_all, per=n) for name, measure in jobs.items()]
    return Section("journal", n, [*table, Row("size on disk, per entry", disk, memory, per=n, unit=Unit.BYTES)], fill)
