"""Calls that make a node log every form of a ledger's facts, in each state that their booking tells apart."""

import itertools
import re
import shlex
import time
import uuid
from collections.abc import Callable
from pathlib import Path

from servers.clock import SteppingClock
from servers.polling import wait_for
from servers.resp3 import Client

from .ledgers import DECADES_SECONDS, HOUR_MS, ID_SECONDS, JOURNAL_BYTES, key_of, reply_of, url_of, uuid7
from .recording import Recording
from .workload import DATABASES

# The directory at format level 8 on which the node starts, and the ledger in it that is carried over.
OLD_FIXTURE = "release-0.7.0/single"
OLD_LEDGER = "both_books"

# A line is a command without `LEDGER.` and the ledger's name. A refused one ends with `=>` and the reason.
# `<name>` stands for a UUID, which has version 7 if the name begins with 7, and `<name:spelling>` for another spelling of it.
SPELLINGS = {
    "": str,
    "upper": lambda it: str(it).upper(),
    "bare": lambda it: it.hex,
    "braces": lambda it: f"{{{it}}}",
    "urn": lambda it: it.urn,
    "bytes": lambda it: it.bytes.decode("latin-1"),
}
OPENING = """
OPEN bank EUR OVERDRAFT UNLIMITED
OPEN ann EUR
OPEN shop EUR OVERDRAFT 5.50
TRANSFER top-up bank ann 1000
"""
OLD_SPELLINGS = f"""
HOLD <hold:upper> ann shop 1 MEMO old
HOLD <timed:bare> ann shop 2 EX {DECADES_SECONDS}
HOLD <7hold:urn> ann shop 3
TRANSFER <paid:upper> ann shop 4 AND shop bank 1
TRANSFER <refused:bare> ann shop 9999 => nofunds
VOID <voided:braces>
TRANSFER 01arz3ndektsv4rrffq69g5fav ann shop 5
TRANSFER <two:upper> ann shop 6
TRANSFER <two:bare> ann shop 7
TRANSFER <both> ann shop 8
TRANSFER <both:upper> ann shop 9
HOLD <held-and-paid> ann shop 10
TRANSFER <held-and-paid:upper> ann shop 11
TRANSFER <7both> ann shop 12
TRANSFER <7both:bare> ann shop 13
TRANSFER <7paid-and-held> ann shop 14
HOLD <7paid-and-held:bare> ann shop 15
TRANSFER <7alone:bare> ann shop 16
"""
CONVERTED_SPELLINGS = """
TRANSFER parcel ann shop 0.50 AGAINST <hold:urn>
CAPTURE <hold>
VOID <timed>
CAPTURE <7hold> 1
CAPTURE <held-and-paid>
CAPTURE <7paid-and-held:bare>
REVERSE back-paid <paid>
REVERSE back-ulid 01ARZ3NDEKTSV4RRFFQ69G5FAV
REVERSE back-two <two:upper>
REVERSE back-other <two:bare>
REVERSE back-both <both:upper>
REVERSE back-timed <7both>
REVERSE back-bare <7both:bare>
REVERSE back-alone <7alone>
"""
CONVERTED_CALLS = """
TRANSFER new ann shop 0.01
CAPTURE open-1 4
VOID open-2
CAPTURE thaw
REVERSE back part-2 AMOUNTS 1 1
SET cold FROZEN NO
"""
ACCOUNTS = """
OPEN fees EUR DECIMALS 2 OVERDRAFT 0
OPEN cold EUR
OPEN gone EUR
OPEN b\xe9a\xff EUR
OPEN <account> EUR
OPEN 42 EUR
OPEN desk JPY DECIMALS 0 OVERDRAFT UNLIMITED
OPEN yen JPY OVERDRAFT 300
OPEN mint WEI DECIMALS 18 OVERDRAFT UNLIMITED
OPEN whale WEI OVERDRAFT 9999999999999999999.999999999999999999
SET <account> OVERDRAFT UNLIMITED
SET <account> OVERDRAFT 0
SET shop OVERDRAFT 50
HOLD thaw ann cold 3
SET cold FROZEN YES
SET gone CLOSED YES
SET gone FROZEN YES OVERDRAFT UNLIMITED
SET gone CLOSED NO FROZEN NO
SET gone CLOSED YES
"""
TRANSFERS = """
TRANSFER sale ann shop 20 AND shop fees 0.50 REF order-1
TRANSFER exchange ann bank 10.00 AND desk yen 1630
TRANSFER circle fees shop 30 AND shop ann 30 AND ann fees 30
TRANSFER twice ann shop 1 AND ann shop 2
TRANSFER overdrawn shop bank 45
TRANSFER largest mint whale 9999999999999999999.999999999999999999
TRANSFER smallest whale mint 1E-18
TRANSFER 7 ann 42 1 AND ann <account> 2
TRANSFER bytes-\xff ann b\xe9a\xff 0.07 MEMO '=\xc3\xab,"\xff' REF \xfe
TRANSFER chargeback cold ann 70 FORCE
TRANSFER 01arz3ndektsv4rrffq69g5fav ann shop 1
TRANSFER 01BX5ZZKBKACTAV9WEVGEMMVRZ ann shop 1
"""
HOLDS = f"""
HOLD plain ann shop 5
HOLD timed ann shop 6 EX {DECADES_SECONDS}
HOLD noted ann shop 7 MEMO Hotel
HOLD order ann shop 8 REF order-2
HOLD all ann shop 9 EX 86400 MEMO Deposit REF order-3
HOLD wei mint whale 1E-18 PX 86400000
CAPTURE plain
CAPTURE all 2.10
CAPTURE noted 7
CAPTURE wei
VOID timed
CAPTURE order 0
TRANSFER thawed ann cold 1 AGAINST thaw
CAPTURE thaw
HOLD parcels ann shop 30 EX 86400 MEMO Boxes REF order-4
TRANSFER parcel-1 ann shop 10 AGAINST parcels
TRANSFER parcel-2 ann shop 5 AND shop fees 1 AGAINST parcels MEMO Second REF own DATE 2026-12-31 FORCE
TRANSFER too-much ann shop 16 AGAINST parcels => exceeds
TRANSFER parcel-3 ann shop 15 AGAINST parcels
HOLD rest ann shop 4
TRANSFER part ann shop 1 AGAINST rest
CAPTURE rest 0
HOLD some ann shop 4 REF order-5
TRANSFER first ann shop 1 AGAINST some
CAPTURE some 2
"""
REVERSALS = """
REVERSE refund-1 sale AMOUNTS 2 4 0
REVERSE refund-2 sale AMOUNTS 2 1 0.25 MEMO Damaged
REVERSE refund-3 sale DATE 2027-01-01 FORCE
REVERSE refund-4 sale => exceeds
REVERSE changed exchange
REVERSE captured all AMOUNTS 1 1
REVERSE captured-rest all
REVERSE returned parcel-2
REVERSE finer twice AMOUNTS 2 1 0.001 => decimals
REVERSE more twice AMOUNTS 2 2 0 => exceeds
"""
REFUSALS = f"""
TRANSFER nofunds ann shop 99999 => nofunds
TRANSFER nofunds-leg ann shop 1 AND fees shop 500 => nofunds
HOLD nofunds-hold fees shop 500 EX 5 REF order-6 => nofunds
TRANSFER noaccount ann nobody 1 => noaccount
TRANSFER frozen ann cold 1 => frozen
TRANSFER closed ann gone 1 => closed
TRANSFER assets ann yen 1 => assets
TRANSFER decimals ann shop 0.001 => decimals
TRANSFER overflow {" AND ".join(["mint whale 9999999999999999999"] * 10)} => overflow
TRANSFER voided ann shop 1 AGAINST timed => voided
TRANSFER expired ann shop 1 AGAINST brief => expired
TRANSFER spent ann shop 1 AGAINST parcels => spent
VOID unseen
"""
# `#` stands for the version and `%` for the spelling. Later calls name an id in another spelling than its first.
SPELLED = """
TRANSFER <#paid-%:%> ann shop 2
REVERSE <#back-%:%> <#paid-%:urn> AMOUNTS 1 1
HOLD <#held-%:%> ann shop 2 EX 86400
TRANSFER part-#-% ann shop 1 AGAINST <#held-%:bare>
CAPTURE <#held-%>
HOLD <#released-%:%> ann shop 2
VOID <#released-%:braces>
TRANSFER <#refused-%:%> ann shop 99999 => nofunds
VOID <#unseen-%:%>
"""
NOTES = ("MEMO Books", "REF order-7", "DATE 2026-02-28", "FORCE")
# A ledger has up to 16 generations of ids, 4 forgotten ranges and 32 steps of the clock.
GENERATIONS_COUNT = 18
FORGOTTEN_MINUTES_AGO = (900, 700, 690, 400, 100, 99)
STEPS_COUNT = 34


class Facts:
    """Drives a node that has started on `OLD_FIXTURE`, which is unpacked in `folder`."""

    def __init__(self, client: Client, doctor: Callable[..., str], folder: Path, clock: SteppingClock) -> None:
        self.client, self.doctor, self.folder, self.clock = client, doctor, folder, clock
        self.uuids: dict[str, uuid.UUID] = {}
        self.ledger = OLD_LEDGER
        self.old_keys = {key: client("DUMP", key) for key in sorted(client("KEYS", f"*{OLD_LEDGER}*"))}
        for database in reversed(DATABASES):
            client("SELECT", database)
            for rule in client("CHANGES", "LIST"):
                client("CHANGES", "DROP", rule["name"])
        client("FLUSHALL")
        client("ACL", "DELUSER", *set(client("ACL", "USERS")) - {"default"})
        self.recording = Recording(client, folder / "node-1")

    def record(self) -> list[str]:
        self._convert()
        for scenario in (self._pay, self._spell, self._create, self._forget, self._close, self._step):
            self.ledger = "books"
            self._call(OPENING)
            scenario()
            self._call("DROP")
        return list(self.recording.lines())

    def _convert(self) -> None:
        """A ledger of release 0.7.0, one with ids in many spellings, and one whose entries are all archived."""
        for key, payload in self.old_keys.items():
            self.client("RESTORE", key, 0, payload)
        self.recording.note("a ledger of release 0.7.0")
        self._call(OPENING + OLD_SPELLINGS, "spelled")
        self._call(OPENING, "drained")
        archive, url = self.folder / "ledger" / "archive", url_of(self.client)
        self.doctor("journal", "archive", url, "--to", archive, "--pattern", key_of("drained"), "--older-than", "0s")
        assert self.client("XLEN", key_of("drained")) == 0
        self.recording.note("journal archive")

        ledgers = (OLD_LEDGER, "spelled", "drained")
        self.client("RAFT", "UPGRADE")
        self.recording.await_upkeep("convert", lambda: all(self.client("GETRANGE", it, 7, 7) == "2" for it in ledgers))
        self._call(CONVERTED_SPELLINGS, "spelled")
        self._call("DROP", "spelled")
        self._call(CONVERTED_CALLS)
        self._limit_journals("1kb")
        for ledger in (OLD_LEDGER, "drained"):
            self.doctor("journal", "import", archive, ledger, "--into", url)
            assert self.recording.note(f"journal import into {ledger}")
        self.client("CONFIG", "SET", JOURNAL_BYTES, "32mb")
        self._call("REVERSE archived top-up AMOUNTS 1 1", "drained")
        self._call("REVERSE archived top-up AMOUNTS 1 1")
        self._forget_all()
        for ledger in (OLD_LEDGER, "drained"):
            self._call("DROP", ledger)

    def _pay(self) -> None:
        self._call(ACCOUNTS + TRANSFERS + HOLDS + REVERSALS)
        self._expire("brief", "HOLD brief ann shop 12 PX 1000")
        self._expire("<7brief>", "HOLD <7brief:urn> ann shop 3 PX 2000 REF order-8\nTRANSFER early ann shop 1 AGAINST <7brief>")
        self._call(REFUSALS)
        for number, notes in enumerate(itertools.product(*(("", it) for it in NOTES))):
            self._call(f"TRANSFER noted-{number} ann shop 1 {' '.join(notes)}")
        self._call(f"TRANSFER {'i' * 256} {' AND '.join(['ann shop 0.01'] * 64)} MEMO {'m' * 1024} REF {'r' * 256}")
        self._call_together("TRANSFER together-1 ann shop 1\nHOLD together-2 ann shop 1\nREVERSE together-3 together-1")
        self.client("ACL", "SETUSER", "teller", "on", "nopass", "~*", "+@all")
        self.recording.note("ACL SETUSER teller")
        self.client("AUTH", "teller", "any")
        self._call("OPEN till EUR\nSET till OVERDRAFT 1\nTRANSFER by-teller ann till 1\nCAPTURE together-2")
        self._expire("last", "HOLD last ann till 1 PX 1000")
        self.client("AUTH", "default", "any")

    def _spell(self) -> None:
        for version, spelling in itertools.product("47", SPELLINGS):
            self._call(SPELLED.replace("#", version).replace("%", spelling))

    def _create(self) -> None:
        """Ledgers with a hash tag, in another database, and on a journal that a consumer has created."""
        self.client("SELECT", 3)
        self.client("XGROUP", "CREATE", key_of("{eu}books"), "mailer", 0, "MKSTREAM")
        self.recording.note("XGROUP CREATE")
        self._call(OPENING + "DROP\nOPEN again USD\nDROP", "{eu}books")
        self.client("SELECT", 0)

    def _forget(self) -> None:
        before_index = self.client.info()["raft_last_log_index"]
        for minutes in FORGOTTEN_MINUTES_AGO:
            paid, held = uuid7(-minutes * 60_000), uuid7(-minutes * 60_000 + 1000)
            self._call(f"TRANSFER {paid} ann shop 2\nHOLD {held} ann shop 1")
            self._forget_all()
        self._call(f"REVERSE forgotten {paid} AMOUNTS 1 1\nREVERSE forgotten-rest {paid}\nCAPTURE {held}")
        self._forget_all()
        # The restored ledger learns of the forgotten ranges and the later ids.
        flags = ("--to-index", before_index, "--pattern", self.ledger, "--replace", "--into", url_of(self.client))
        self.doctor("restore", self.folder / "node-1", *flags)
        assert self.recording.note("restore")
        self._call("DROP" + OPENING)
        # A generation takes ids for a seventh of this time, and only those whose times are within it.
        self.client("CONFIG", "SET", ID_SECONDS, 7)
        self._call_together(f"VOID {uuid7(HOUR_MS)}\nVOID {uuid7(HOUR_MS + 3000)}\nVOID {uuid7(HOUR_MS - 3000)}")
        time.sleep(1.1)
        for number in range(1, GENERATIONS_COUNT + 1):
            self._call(f"TRANSFER {uuid7(number * HOUR_MS)} ann shop 1")
        self.client("CONFIG", "SET", ID_SECONDS, DECADES_SECONDS)

    def _forget_all(self) -> None:
        self.client("CONFIG", "SET", ID_SECONDS, 1)
        self.recording.await_upkeep("forget", lambda: not self.client("KEYS", key_of(self.ledger, "ids-*")))
        self.client("CONFIG", "SET", ID_SECONDS, DECADES_SECONDS)

    def _close(self) -> None:
        self._call("HOLD open ann shop 5 MEMO Early REF order-1")
        for part in range(3):
            for number in range(8):
                self._call(f"TRANSFER pay-{part}-{number} ann shop 1 MEMO {'m' * 60}")
            self._limit_journals("1kb")
            self.client("CONFIG", "SET", JOURNAL_BYTES, "32mb")
        self._call("REVERSE back pay-0-0\nTRANSFER parcel ann shop 1 AGAINST open\nCAPTURE open")

    def _limit_journals(self, size: str) -> None:
        """Waits until the ledger has closed volumes, and then for any further ones."""
        volumes = key_of(self.ledger, "volumes")
        count = self.client("ZCARD", volumes)
        self.client("CONFIG", "SET", JOURNAL_BYTES, size)
        self.recording.await_upkeep("close", lambda: self.client("ZCARD", volumes) > count)
        time.sleep(0.5)
        self.recording.note("close")

    def _step(self) -> None:
        self._set_clock(3000)
        self._call(f"TRANSFER ahead ann shop 1\nHOLD held-ahead ann shop 1 EX 600\nVOID {uuid7(3_000_000)}")
        self._set_clock(0)
        self._call(f"TRANSFER {uuid7(0)} ann shop 1\nTRANSFER displaced ann shop 1\nHOLD held ann shop 1 EX 600")
        self._call_together("TRANSFER displaced-1 ann shop 1\nTRANSFER displaced-2 ann shop 1")
        # Two steps without a change between them, and one that a change without an entry notices.
        self._set_clock(-500)
        # Until the leader has logged a step, it adds the next one to it.
        time.sleep(0.5)
        self._set_clock(4000)
        self._call("TRANSFER caught-up ann shop 1")
        self._set_clock(3900)
        self._call("VOID unseen\nCAPTURE held-ahead")
        self._set_clock(5000)
        self._call("TRANSFER before-slip ann shop 1")
        # Too small to count as a step.
        self.clock.set(4999.2)
        self._call("TRANSFER slipped ann shop 1")
        for number in range(STEPS_COUNT):
            self._set_clock(5000 + (-1) ** number * (20 + number * 7 % 31))
            self._call(f"TRANSFER step-{number} ann shop 1")
        self._set_clock(-500)
        self._call("HOLD behind ann shop 1 EX 600")

    def _set_clock(self, offset_seconds: int) -> None:
        self.clock.set(offset_seconds)
        wait_for(lambda: abs(int(self.client("TIME")[0]) - time.time() - offset_seconds) < 5, "the step")

    def _expire(self, hold: str, lines: str) -> None:
        self._call(lines)
        command = self._command(f"GET {hold}", self.ledger)
        self.recording.await_upkeep(f"expire {hold}", lambda: self.client(*command)["state"] == "expired")

    def _call(self, lines: str, ledger: str | None = None) -> None:
        for line in filter(None, lines.split("\n")):
            call, _, reason = line.partition(" => ")
            reply = reply_of(self.client, self._command(call, ledger or self.ledger))
            error = reply["error"].split()[:2] if isinstance(reply, dict) else None
            assert error == (["REFUSED", reason] if reason else None), (line, reply)
            assert self.recording.note(line[:100]), f"{line} has changed nothing"

    def _call_together(self, lines: str) -> None:
        """The entries of a transaction have the same time."""
        self.client("MULTI")
        for line in lines.split("\n"):
            self.client(*self._command(line, self.ledger))
        self.client("EXEC")
        assert self.recording.note(lines.replace("\n", "; "))

    def _command(self, line: str, ledger: str) -> list[str]:
        def spell(found: re.Match) -> str:
            new = uuid.UUID(uuid7(0)) if found[1].startswith("7") else uuid.uuid4()
            return SPELLINGS[found[2]](self.uuids.setdefault(found[1], new))

        verb, *words = shlex.split(line)
        return [f"LEDGER.{verb}", ledger, *(re.sub(r"^<([^:]*):?(.*)>$", spell, word) for word in words)]
