"""Ledgers with every kind of entry and record, their volumes, and the replies that describe them.

The replies use only the ledger's commands and its journal, so they hold for any storage format.
"""

import shlex
import time
import uuid
from collections.abc import Callable, Iterable

from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

ID_SECONDS = "holdfast-ledger-id-seconds"
JOURNAL_BYTES = "holdfast-ledger-journal-bytes"
# Each round closes a few volumes.
SMALL_JOURNAL = "3kb"
DECADES_SECONDS = 2_000_000_000
HOUR_MS = 3_600_000
ACCOUNTS = ("bank", "ann", "shop", "fees", "cold", "gone", "desk:JPY", "ann:JPY", "mint", "whale", "b\xe9a\xff")

# A line is a command without `LEDGER.` and the ledger's name. `<name>` stands for a UUIDv7.
OPENING = f"""
OPEN bank EUR OVERDRAFT UNLIMITED
OPEN ann EUR
OPEN shop EUR OVERDRAFT 5
OPEN fees EUR
OPEN cold EUR
OPEN gone EUR
OPEN b\xe9a\xff EUR
OPEN desk:JPY JPY DECIMALS 0 OVERDRAFT UNLIMITED
OPEN ann:JPY JPY
OPEN mint WEI DECIMALS 18 OVERDRAFT UNLIMITED
OPEN whale WEI
TRANSFER top-up bank ann 1000 MEMO 'Top-up by card'
TRANSFER minted mint whale 9999999999999999999.999999999999999999
HOLD thaw ann cold 3
SET cold FROZEN YES
SET gone CLOSED YES
SET shop OVERDRAFT 50
HOLD later-captured ann shop 30 EX {DECADES_SECONDS} MEMO Fuel
HOLD later-voided ann shop 7
"""
# These ids are hours old. All are forgotten, except for the open hold.
OLD_IDS = """
TRANSFER <paid> ann shop 1.01 REF order
TRANSFER <refused> ann shop 99999
HOLD <open> ann shop 2
"""
# Each group gets a generation of its own. Their times are an hour ahead, so they outlast the old ids.
RECENT_IDS = (
    "TRANSFER <sale> ann shop 20 AND shop fees 0.50 MEMO Books\nTRANSFER <poor> fees shop 500\nVOID <abandoned>",
    "HOLD <card> ann shop 9\nCAPTURE <card> 8.25\nHOLD <released> ann shop 4\nVOID <released>\nHOLD <waiting> ann shop 6",
)
# `#` stands for the number of the round. Other ids are never forgotten.
BEFORE_FORGETTING = f"""
TRANSFER exchange-# ann bank 10.00 AND desk:JPY ann:JPY 1630 MEMO 'At 163'
HOLD whole-# ann shop 5
CAPTURE whole-#
HOLD voided-# ann shop 11 EX {DECADES_SECONDS}
VOID voided-#
HOLD expired-# ann shop 12 PX 1
VOID unseen-#
TRANSFER unseen-# ann shop 1
TRANSFER nofunds-# ann shop 1 AND fees shop 500
HOLD nofunds-hold-# fees shop 500
TRANSFER noaccount-# ann nobody 1
TRANSFER frozen-# ann cold 1
TRANSFER closed-# ann gone 1
TRANSFER order-# ann shop 9 AND shop fees 1 REF order DATE 2026-12-31
REVERSE refund-# order-# AMOUNTS 2 2 0 MEMO Damaged
REVERSE exceeds-# order-# AMOUNTS 2 8 0
HOLD parcels-# ann shop 8 REF order
TRANSFER parcel-# ann shop 3 AGAINST parcels-#
HOLD used-# ann shop 2
TRANSFER all-# ann shop 2 AGAINST used-#
TRANSFER spent-# ann shop 1 AGAINST used-#
HOLD rest-# ann shop 2
TRANSFER some-# ann shop 1 AGAINST rest-#
CAPTURE rest-# 0
TRANSFER C0FFEE0000004000800000000000000# ann shop 0.10
TRANSFER assets-# ann ann:JPY 1
TRANSFER decimals-# ann shop 0.001
TRANSFER overflow-# {" AND ".join(["mint whale 9999999999999999999"] * 10)}
"""
AFTER_FORGETTING = f"""
TRANSFER bytes-\xff-# ann b\xe9a\xff 0.07 MEMO '=\xc3\xab,"\xff'
TRANSFER overdrawn-# shop bank 45
HOLD part-# ann shop 60 MEMO Hotel
CAPTURE part-# 2.10
REVERSE forgotten-# <paid> AMOUNTS 1 0.01 DATE 2027-01-01
TRANSFER chargeback-# cold ann 4 FORCE
HOLD open-# ann shop 10 EX {DECADES_SECONDS} MEMO Deposit
"""
SECOND_ROUND = "CAPTURE later-captured 12.34\nVOID later-voided\nSET ann OVERDRAFT 1.50"
# The calls that end with an entry id, which is a time, run in a script that returns nothing.
CONTINUATION = """
CAPTURE open-1 4
CAPTURE thaw
CAPTURE <open>
TRANSFER new ann shop 0.01
TRANSFER last-parcel ann shop 5 AGAINST parcels-1
"""
# Each exceeds what its original has left by one cent. Only entries in volumes show that.
EXCESSIVE_REVERSALS = "REVERSE too-much order-1 AMOUNTS 2 7.01 0\nREVERSE too-late <paid> AMOUNTS 1 1.01"
DISCARD_REPLY = "redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"


class Ledgers:
    """The ledger `PREFIXbooks` for each of several prefixes. Each gets one or two rounds of calls."""

    def __init__(self, doctor: Callable[..., str]) -> None:
        self.doctor = doctor
        self.first_replies: dict[str, list] = {}
        self.uuids: dict[tuple[str, int, str], str] = {}

    def before_snapshot(self, client: Client) -> None:
        self.begin(client, ["snapshot_", "both_"])
        self.go_on(client, ["snapshot_"])

    def after_snapshot(self, client: Client) -> None:
        self.begin(client, ["log_"])
        self.go_on(client, ["both_", "log_"])

    def begin(self, client: Client, prefixes: list[str]) -> None:
        """Creates ledgers, and writes their first round."""
        self._write(client, prefixes, OPENING, 1)
        self._write_round(client, prefixes, 1)

    def go_on(self, client: Client, prefixes: list[str]) -> None:
        """Ends holds of the first round, and writes the second."""
        self._write(client, prefixes, SECOND_ROUND, 2)
        self._write_round(client, prefixes, 2)

    def _write_round(self, client: Client, prefixes: list[str], number: int) -> None:
        def await_end(call_id: str, state: str) -> None:
            for prefix in prefixes:
                [command] = self._commands(prefix, f"GET {call_id}", number)
                wait_for(lambda it=command: f"'{state}'" not in str(reply_of(client, it)), f"the end of {command}")

        client("CONFIG", "SET", JOURNAL_BYTES, SMALL_JOURNAL)
        self._write(client, prefixes, BEFORE_FORGETTING, number)
        await_end("expired-#", "held")
        client("CONFIG", "SET", ID_SECONDS, 1)
        # A generation takes ids for a seventh of that time.
        time.sleep(0.3)
        self._write(client, prefixes, OLD_IDS, number)
        await_end("<refused>", "refused")
        for lines in RECENT_IDS:
            self._write(client, prefixes, lines, number)
            time.sleep(0.3)
        client("CONFIG", "SET", ID_SECONDS, DECADES_SECONDS)
        self._write(client, prefixes, AFTER_FORGETTING, number)
        # The leader closes the last volume within a cron period.
        time.sleep(0.5)
        assert all(client("EXISTS", key_of(_name(prefix), "volumes")) for prefix in prefixes)

    def _write(self, client: Client, prefixes: list[str], lines: str, number: int) -> None:
        for prefix in prefixes:
            for command in self._commands(prefix, lines, number):
                reply = reply_of(client, command)
                assert not isinstance(reply, dict) or reply["error"].startswith("REFUSED"), (command, reply)
                self.first_replies.setdefault(prefix, []).append([command, reply])

    def _commands(self, prefix: str, lines: str, number: int) -> list[list[str]]:
        def expand(word: str) -> str:
            if not word.startswith("<"):
                return word.replace("#", str(number))
            # The old ids of a round are newer than those that the round before has forgotten.
            hours = number - 5 if word in OLD_IDS else 1
            return self.uuids.setdefault((prefix, number, word), uuid7(hours * HOUR_MS))

        split = map(shlex.split, lines.strip().split("\n"))
        return [[f"LEDGER.{verb}", _name(prefix), *map(expand, words)] for verb, *words in split]

    def reads(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of command and reply: every account, statement, id and reference, past balances, and the entries in memory."""
        commands = []
        for prefix in prefixes:
            name = _name(prefix)
            # The first of these entries is in a volume.
            entries = (client("LEDGER.GET", name, it)["entry"] for it in ("order-1", "open-1"))
            first_ms, last_ms = (int(entry.split("-")[0]) for entry in entries)
            commands += [["XRANGE", key_of(name), "-", "+"], ["LEDGER.FIND", name, "order"]]
            for account in ACCOUNTS:
                commands += [[f"LEDGER.{verb}", name, account] for verb in ("ACCOUNT", "BALANCE", "STATEMENT")]
            for account in ("ann", "shop"):
                commands += [["LEDGER.BALANCE", name, account, "AT", str(ms)] for ms in (first_ms - HOUR_MS, first_ms, last_ms)]
                commands.append(["LEDGER.STATEMENT", name, account, "FROM", str(first_ms), "TO", str(last_ms)])
            ids = dict.fromkeys(command[2] for command, _ in self._calls_with_ids(prefix))
            commands += [["LEDGER.GET", name, call_id] for call_id in (*ids, "unknown")]
        return [[command, reply_of(client, command)] for command in commands]

    def resends(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of command and reply that change nothing: each call with its first reply, and conflicts. A forgotten refusal gets TOOOLD."""
        pairs = []
        for prefix in prefixes:
            forgotten = {text for (*_, word), text in self.uuids.items() if word == "<refused>"}
            for command, first in self._calls_with_ids(prefix):
                reply = reply_of(client, command)
                assert "TOOOLD" in str(reply) if command[2] in forgotten else reply == first, (command, first, reply)
                pairs.append([command, reply])
            others = "TRANSFER top-up bank ann 999\nVOID top-up\nCAPTURE part-1 3\nCAPTURE expired-1\nOPEN ann EUR\nOPEN ann JPY"
            pairs += [[command, reply_of(client, command)] for command in self._commands(prefix, others, 1)]
        return pairs

    def _calls_with_ids(self, prefix: str) -> list:
        return [pair for pair in self.first_replies[prefix] if pair[0][0] not in ("LEDGER.OPEN", "LEDGER.SET")]

    def reports(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of arguments and output of `holdfast-doctor ledger`. The arguments lack the source."""
        lines = []
        for name in map(_name, prefixes):
            lines += [["audit", name], *(["statement", name, it, "--json"] for it in ("ann", "shop", "whale"))]
            lines += [[verb, name, "--to", "json"] for verb in ("balances", "export")]
        return [[[verb, *words], self.doctor("ledger", verb, url_of(client), *words)] for verb, *words in lines]

    def drop(self, client: Client, prefixes: Iterable[str]) -> None:
        for name in map(_name, prefixes):
            assert client("LEDGER.DROP", name) == 1

    def continuation(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of command and reply that end open holds, pay and reverse."""
        pairs = []
        for prefix in prefixes:
            calls = self._commands(prefix, CONTINUATION, 1)
            commands = [["EVAL", DISCARD_REPLY, "1", name, verb, *words] for verb, name, *words in calls]
            commands += self._commands(prefix, "VOID <waiting>\nBALANCE ann\nBALANCE shop\nBALANCE cold", 1)
            pairs += [[command, client(*command)] for command in commands]
            for command in self._commands(prefix, EXCESSIVE_REVERSALS, 1):
                pairs.append([command, reply := reply_of(client, command)])
                assert reply["error"].startswith("REFUSED exceeds"), reply
        return pairs


def _name(prefix: str) -> str:
    return f"{prefix}books"


def key_of(name: str, part: str = "journal") -> str:
    return f"hf-ledger::{name}:{part}" if "{" in name else f"hf-ledger:{{{name}}}:{part}"


def url_of(client: Client) -> str:
    return f"redis://127.0.0.1:{client.socket.getpeername()[1]}"


def uuid7(offset_ms: int) -> str:
    time_ms = time.time_ns() // 1_000_000 + offset_ms
    random = uuid.uuid4().hex
    return str(uuid.UUID(f"{time_ms:012x}7{random[13:]}"))


def reply_of(client: Client, command: list[str]) -> object:
    """An error becomes `{"error": text}`."""
    try:
        return client(*command)
    except ReplyError as error:
        # The client puts the command before the server's text.
        return {"error": str(error.__context__)}
