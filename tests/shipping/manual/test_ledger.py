"""What the ledger's pages say beyond their examples: the fields of each kind of entry, and who may do what."""

import re

import pytest
from servers.resp3 import Client, ReplyError

from .pages import ROOT

REFERENCE = (ROOT / "docs" / "ledger-reference.md").read_text(encoding="utf-8")
JOURNAL = "hf-ledger:{wallet}:journal"
CALLS = """
OPEN bank EUR DECIMALS 3 OVERDRAFT UNLIMITED
OPEN ann EUR
OPEN shop EUR OVERDRAFT 5
TRANSFER 1 bank ann 100 AND ann shop 0.125 MEMO Fee
HOLD 2 ann shop 60 EX 3600 MEMO Fuel
CAPTURE 2 42
HOLD 3 ann shop 1
VOID 3
HOLD 4 ann shop 2 EX 3600
TRANSFER 5 ann shop 1 AGAINST 4 REF order DATE 2026-11-30
REVERSE 6 5 AMOUNTS 1 1 FORCE
HOLD 7 ann shop 1 REF order
CAPTURE 7 0
OPEN eve EUR
SET eve CLOSED YES
SET shop FROZEN YES
ALLOW app ann * FORCE
REVOKE app ann *
SEAL 2025-12-31
"""


def book(client):
    for line in CALLS.strip().splitlines():
        command, *words = line.split()
        client(f"LEDGER.{command}", "wallet", *words)


def test_each_entry_has_documented_fields_and_names_its_user(node):
    documented = set(re.findall(r"`([a-z-]+)`", REFERENCE.partition("## Journal entries")[2].partition("\n## ")[0]))
    with Client(node.port) as client:
        book(client)
        entries = client("XRANGE", JOURNAL, "-", "+")
    assert len(entries) == len(CALLS.strip().splitlines())
    for _, words in entries:
        assert {words[1], *(name.partition(".")[0] for name in words[::2])} <= documented
        assert (words[0], *words[-4:-1]) == ("kind", "user", "default", "check")


def test_the_commands_are_in_the_documented_categories(node):
    rows = re.findall(r"^\| ([A-Z, ]+) \| (`@.*`) \|$", REFERENCE, re.MULTILINE)
    documented = {f"ledger.{name.lower()}": set(re.findall(r"@(\w+)", cell)) for names, cell in rows for name in names.split(", ")}
    names = node.call("COMMAND", "LIST", "FILTERBY", "PATTERN", "ledger.*")
    members = {category: node.call("ACL", "CAT", category) for category in ("ledger", "read", "write", "admin", "dangerous")}
    assert {name: {category for category, its in members.items() if name in its} for name in names} == documented != {}


@pytest.mark.parametrize(
    ("user", "allowed", "denied"),
    [
        ("The application", ["LEDGER.OPEN wallet mia EUR"], ["LEDGER.OPEN wallet bob EUR OVERDRAFT 1", "LEDGER.REVERSE wallet 8 2 FORCE", "LEDGER.DROP wallet"]),
        ("Who grants overdrafts, books chargebacks and freezes accounts", ["LEDGER.SET wallet ann OVERDRAFT 1"], ["LEDGER.DROP wallet"]),
        (
            "A consumer of the journal",
            [f"XGROUP CREATE {JOURNAL} mail 0", f"XREADGROUP GROUP mail one STREAMS {JOURNAL} >", f"XACK {JOURNAL} mail 1-1"],
            [f"XTRIM {JOURNAL} MAXLEN 0", "LEDGER.VOID wallet 4"],
        ),
    ],
)
def test_the_rules_allow_what_the_user_needs(node, user, allowed, denied):
    rules = re.search(rf"^\| {user} \| `(.*?)`", REFERENCE, re.MULTILINE)[1].replace("\\|", "|")
    with Client(node.port) as client:
        book(client)
        client("ACL", "SETUSER", "it", "on", ">secret", *rules.split())
        client("AUTH", "it", "secret")
        for line in allowed:
            client(*line.split())
        for line in denied:
            with pytest.raises(ReplyError, match="NOPERM"):
                client(*line.split())
        client("AUTH", "default", "any")
        assert client("LEDGER.BALANCE", "wallet", "ann") == "57.875"
