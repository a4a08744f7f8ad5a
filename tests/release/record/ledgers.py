"""Ledgers with every kind of entry and record, their journal archive, and the replies that describe them.

The replies use only the ledger's commands and its journal, so they hold for any storage format.
"""

import shlex
import time
import uuid
from collections.abc import Callable, Iterable
from pathlib import Path

from servers.polling import wait_for
from servers.resp3 import Client, ReplyError

ID_SECONDS = "holdfast-ledger-id-seconds"
DECADES_SECONDS = 2_000_000_000
HOUR_MS = 3_600_000
ACCOUNTS = ("bank", "ann", "shop", "fees", "cold", "desk:JPY", "ann:JPY", "mint", "whale", "b\xe9a\xff")

# A line is a command without `LEDGER.` and the ledger's name. `<name>` stands for a UUIDv7.
OPENING = f"""
OPEN bank EUR OVERDRAFT UNLIMITED
OPEN ann EUR
OPEN shop EUR OVERDRAFT 5
OPEN fees EUR
OPEN cold EUR
OPEN b\xe9a\xff EUR
OPEN desk:JPY JPY DECIMALS 0 OVERDRAFT UNLIMITED
OPEN ann:JPY JPY
OPEN mint WEI DECIMALS 18 OVERDRAFT UNLIMITED
OPEN whale WEI
TRANSFER top-up bank ann 1000 MEMO 'Top-up by card'
TRANSFER minted mint whale 9999999999999999999.999999999999999999
HOLD thaw ann cold 3
SET cold FROZEN YES
SET shop OVERDRAFT 50
HOLD later-captured ann shop 30 EX {DECADES_SECONDS} MEMO Fuel
HOLD later-voided ann shop 7
"""
# These ids are hours old. All are forgotten, except for the open hold.
OLD_IDS = """
TRANSFER <paid> ann shop 1.01
TRANSFER <refused> ann shop 99999
HOLD <open> ann shop 2
"""
# Each group gets a generation of its own. Their times are an hour ahead, so they outlast the old ids.
RECENT_IDS = (
    "TRANSFER <sale> ann shop 20 AND shop fees 0.50 MEMO Books\nTRANSFER <poor> fees shop 500\nVOID <abandoned>",
    "HOLD <card> ann shop 9\nCAPTURE <card> 8.25\nHOLD <released> ann shop 4\nVOID <released>\nHOLD <waiting> ann shop 6",
)
# `#` stands for the number of the round. Other ids are never forgotten.
BEFORE_ARCHIVING = f"""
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
TRANSFER assets-# ann ann:JPY 1
TRANSFER decimals-# ann shop 0.001
TRANSFER overflow-# {" AND ".join(["mint whale 9999999999999999999"] * 10)}
"""
AFTER_ARCHIVING = f"""
TRANSFER bytes-\xff-# ann b\xe9a\xff 0.07 MEMO '=\xc3\xab,"\xff'
TRANSFER overdrawn-# shop bank 45
HOLD part-# ann shop 60 MEMO Hotel
CAPTURE part-# 2.10
HOLD open-# ann shop 10 EX {DECADES_SECONDS} MEMO Deposit
"""
SECOND_ROUND = "CAPTURE later-captured 12.34\nVOID later-voided\nSET ann OVERDRAFT 1.50"
# The calls that end with an entry id, which is a time, run in a script that returns nothing.
CONTINUATION = """
CAPTURE open-1 4
CAPTURE thaw
CAPTURE <open>
TRANSFER new ann shop 0.01
"""
DISCARD_REPLY = "redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))"


class Ledgers:
    """The ledger `PREFIXbooks` for each of several prefixes. Each gets one or two rounds of calls."""

    def __init__(self, doctor: Callable[..., str], archive: Path) -> None:
        self.doctor, self.archive = doctor, archive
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
        self._write_round(client, prefixes, 2)
        self._write(client, prefixes, SECOND_ROUND, 2)

    def _write_round(self, client: Client, prefixes: list[str], number: int) -> None:
        def await_reply(call_id: str, text: str) -> None:
            for prefix in prefixes:
                [command] = self._commands(prefix, f"GET {call_id}", number)
                wait_for(lambda command=command: text in str(reply_of(client, command)), f"{text} for {command}")

        self._write(client, prefixes, BEFORE_ARCHIVING, number)
        await_reply("expired-#", "'expired'")
        client("CONFIG", "SET", ID_SECONDS, 1)
        # A generation takes ids for a seventh of that time.
        time.sleep(0.3)
        self._write(client, prefixes, OLD_IDS, number)
        await_reply("<paid>", "TOOOLD")
        await_reply("<refused>", "TOOOLD")
        for lines in RECENT_IDS:
            self._write(client, prefixes, lines, number)
            time.sleep(0.3)
        client("CONFIG", "SET", ID_SECONDS, DECADES_SECONDS)
        for prefix in prefixes:
            journal = _journal(prefix)
            self.doctor("journal", "archive", _url(client), "--to", self.archive, "--pattern", journal, "--older-than", "0s")
            assert client("XLEN", journal) == 0
        self._write(client, prefixes, AFTER_ARCHIVING, number)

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
            return self.uuids.setdefault((prefix, number, word), _uuid7(hours * HOUR_MS))

        split = map(shlex.split, lines.strip().split("\n"))
        return [[f"LEDGER.{verb}", _name(prefix), *map(expand, words)] for verb, *words in split]

    def reads(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of command and reply: every account, statement and id, past balances, and the entries in memory."""
        commands = []
        for prefix in prefixes:
            name, entries = _name(prefix), client("XRANGE", _journal(prefix), "-", "+")
            first_ms, last_ms = (int(entry[0].split("-")[0]) for entry in (entries[0], entries[-1]))
            commands.append(["XRANGE", _journal(prefix), "-", "+"])
            for account in ACCOUNTS:
                commands += [[f"LEDGER.{verb}", name, account] for verb in ("ACCOUNT", "BALANCE", "STATEMENT")]
            for account in ("ann", "shop"):
                commands += [["LEDGER.BALANCE", name, account, "AT", str(ms)] for ms in (first_ms - HOUR_MS, first_ms, last_ms)]
                commands.append(["LEDGER.STATEMENT", name, account, "FROM", str(first_ms), "TO", str(last_ms)])
            ids = dict.fromkeys(command[2] for command, _ in self._calls_with_ids(prefix))
            commands += [["LEDGER.GET", name, call_id] for call_id in (*ids, "unknown")]
        return [[command, reply_of(client, command)] for command in commands]

    def resends(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of command and reply that change nothing: each call with its first reply or TOOOLD, and conflicts."""
        pairs = []
        for prefix in prefixes:
            forgotten = {text for (*_, word), text in self.uuids.items() if word in ("<paid>", "<refused>")}
            for command, first in self._calls_with_ids(prefix):
                reply = reply_of(client, command)
                assert "TOOOLD" in str(reply) if command[2] in forgotten else reply == first, (command, first, reply)
                pairs.append([command, reply])
            others = "TRANSFER top-up bank ann 999\nVOID top-up\nCAPTURE part-1 3\nCAPTURE expired-1\nOPEN ann EUR\nOPEN ann JPY"
            pairs += [[command, reply_of(client, command)] for command in self._commands(prefix, others, 1)]
        return pairs

    def _calls_with_ids(self, prefix: str) -> list:
        return [pair for pair in self.first_replies[prefix] if pair[0][0] not in ("LEDGER.OPEN", "LEDGER.SET")]

    def archived_entries(self, prefixes: Iterable[str]) -> list:
        """Pairs of a journal's key and what `journal read` prints for it."""
        return [[key, self.doctor("journal", "read", self.archive, key)] for key in map(_journal, prefixes)]

    def reports(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of arguments and output of `holdfast-doctor ledger`. The arguments lack the URL and `--archive`."""
        lines = []
        for name in map(_name, prefixes):
            lines += [["audit", name], *(["statement", name, it, "--json"] for it in ("ann", "shop", "whale"))]
        return [
            [[verb, *words], self.doctor("ledger", verb, _url(client), *words, "--archive", self.archive)]
            for verb, *words in lines
        ]

    def drop(self, client: Client, prefixes: Iterable[str]) -> None:
        for name in map(_name, prefixes):
            assert client("LEDGER.DROP", name) == 1

    def continuation(self, client: Client, prefixes: Iterable[str]) -> list:
        """Pairs of command and reply that end open holds and pay."""
        pairs = []
        for prefix in prefixes:
            calls = self._commands(prefix, CONTINUATION, 1)
            commands = [["EVAL", DISCARD_REPLY, "1", name, verb, *words] for verb, name, *words in calls]
            commands += self._commands(prefix, "VOID <waiting>\nBALANCE ann\nBALANCE shop\nBALANCE cold", 1)
            pairs += [[command, client(*command)] for command in commands]
        return pairs


def _name(prefix: str) -> str:
    return f"{prefix}books"


def _journal(prefix: str) -> str:
    name = _name(prefix)
    return f"hf-ledger::{name}:journal" if "{" in name else f"hf-ledger:{{{name}}}:journal"


def _url(client: Client) -> str:
    return f"redis://127.0.0.1:{client.socket.getpeername()[1]}"


def _uuid7(offset_ms: int) -> str:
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
