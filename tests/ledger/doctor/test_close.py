"""A close is the same from every source and at any later time, and `ledger verify` finds each change of it or of the books."""

import csv
import datetime
import hashlib
import shutil
import subprocess
from zoneinfo import ZoneInfo

import pytest

from .test_restore import last_index
from .wallet import Wallet

NOVEMBER, DECEMBER = "2025-11-30", "2025-12-31"
MEMO = '=1+1, "Zoë"\nNOV-26'


def close(wallet, through, folder, previous=None, zone="Europe/Berlin", **expected):
    link = ("--previous", previous) if previous else ()
    return wallet.report("close", "--through", through, "--zone", zone, *link, "--output", folder, **expected)


def verify(wallet, *words, **expected):
    return "".join(wallet.run("ledger", "verify", *words, **expected))


def rows_of(wallet, file, *columns):
    with (wallet.directory / file).open(encoding="utf-8", newline="") as text:
        return [tuple(row[name] for name in columns) for row in csv.DictReader(text)]


def book_two_months(wallet):
    wallet("TRANSFER", "ahead", "cash", "bob", "1", "DATE", "2025-12-01")
    wallet("TRANSFER", "november", "cash", "ann", "10", "DATE", NOVEMBER, "MEMO", MEMO.encode().decode("latin-1"))
    wallet("SEAL", NOVEMBER)
    wallet("TRANSFER", "december", "cash", "ann", "20", "DATE", DECEMBER)
    wallet("CAPTURE", "open-1", "DATE", "2025-12-24")
    wallet("TRANSFER", "january", "cash", "ann", "40", "DATE", "2026-01-01")
    wallet("SEAL", DECEMBER)


@pytest.fixture
def closed(wallet):
    book_two_months(wallet)
    close(wallet, NOVEMBER, "nov")
    wallet.digest = close(wallet, DECEMBER, "dec", "nov")[0].strip()
    return wallet


def forge(wallet, file, *replacements):
    """Changes a file of a close, and its hash too."""
    path = wallet.directory / file
    before = after = path.read_bytes()
    for old, new in replacements:
        assert old.encode() in after
        after = after.replace(old.encode(), new.encode())
    path.write_bytes(after)
    sums = path.with_name("SHA256SUMS")
    sums.write_text(sums.read_text().replace(hashlib.sha256(before).hexdigest(), hashlib.sha256(after).hexdigest()))


def test_a_close_has_the_postings_of_its_value_dates_and_the_entries_up_to_its_seal(closed):
    assert rows_of(closed, "nov/postings.csv", "id", "memo") == [("november", MEMO)] * 2
    assert rows_of(closed, "dec/postings.csv", "id", "date")[::2] == [("ahead", "2025-12-01"), ("december", DECEMBER), ("open-1", "2025-12-24")]
    assert rows_of(closed, "dec/entries.csv", "kind", "id") == [("transfer", "december"), ("capture", "open-1"), ("transfer", "january"), ("seal", "")]
    entries = rows_of(closed, "nov/entries.csv", "entry") + rows_of(closed, "dec/entries.csv", "entry")
    assert list(dict.fromkeys(it for [it] in entries)) == [it for it, _ in closed.entries()]
    assert rows_of(closed, "nov/opening.csv", "name") == []
    assert rows_of(closed, "dec/opening.csv", "name", "balance") == [("ann", "10.00"), ("cash", "-10.00"), ("", "0.00")]
    assert rows_of(closed, "dec/closing.csv", "name", "balance") == [("ann", "29.00"), ("bob", "2.00"), ("cash", "-31.00"), ("", "0.00")]
    by_date = ("--by", "date", "--zone", "Europe/Berlin")
    assert closed.report("balances", *by_date, "--at", DECEMBER) == ((closed.directory / "dec/closing.csv").read_text(), "")
    for period in ((NOVEMBER, DECEMBER), (f"{NOVEMBER}T23:59:59.999-05:00", f"{DECEMBER}T23:59:59-05:00")):
        rows = closed.rows("export", "--by", "date", "--after", period[0], "--until", period[1])
        assert [(it["id"], it["date"]) for it in rows] == rows_of(closed, "dec/postings.csv", "id", "date")
    assert "not sealed" in closed.report("balances", *by_date, "--at", "2026-01-01")[1]
    subprocess.run(["sha256sum", "-c", "--strict", "SHA256SUMS"], cwd=closed.directory / "dec", check=True)
    assert closed.digest == hashlib.sha256((closed.directory / "dec/SHA256SUMS").read_bytes()).hexdigest()
    assert verify(closed, "dec", "--previous", "nov", "--against", closed.url).endswith(f"digest: {closed.digest}\n")


def test_a_payment_without_a_date_belongs_to_its_day_in_the_zone_or_to_the_first_open_one(wallet):
    # The day in the westernmost zone has always ended in the easternmost.
    west, east = ZoneInfo("Etc/GMT+12"), ZoneInfo("Pacific/Kiritimati")
    before = wallet("TRANSFER", "before", "cash", "ann", "1")
    time = datetime.datetime.fromtimestamp(int(before.partition("-")[0]) / 1000, datetime.UTC)
    day = time.astimezone(west).date()
    wallet("SEAL", day.isoformat())
    wallet("TRANSFER", "after", "cash", "ann", "1")

    def dates(zone):
        return {it["id"]: it["date"] for it in wallet.rows("export", "--by", "date", "--zone", zone.key)}

    assert [dates(west)[it] for it in ("before", "after")] == [str(day), str(day + datetime.timedelta(1))]
    assert dates(east)["before"] == str(time.astimezone(east).date())
    close(wallet, day, "today", zone=west.key)
    assert ("ann", "75.75", "3.00") in rows_of(wallet, "today/closing.csv", "name", "balance", "held")


def test_every_source_gives_the_same_close_at_any_later_time(node, wallet_at):
    wallet = wallet_at(node)
    book_two_months(wallet)
    digests = [close(wallet, NOVEMBER, "nov")[0], close(wallet, DECEMBER, "dec", "nov")[0]]
    wallet("OPEN", "eve", "EUR")
    wallet("TRANSFER", "later", "cash", "eve", "1", "DATE", "2026-01-02")
    wallet("SEAL", "2026-01-31")
    wallet.run("backup", node.directory, "--to", "backup")
    for at, source in enumerate((wallet.url, node.directory, "backup")):
        assert close(wallet, DECEMBER, f"dec-{at}", "nov", source=source)[0] == digests[1]
        assert digests[0] in verify(wallet, "nov", "--against", source)


def test_one_seal_may_end_several_closes(wallet):
    book_two_months(wallet)
    close(wallet, "2025-12-10", "first")
    close(wallet, DECEMBER, "second", "first")
    assert rows_of(wallet, "second/entries.csv", "entry") == []
    assert rows_of(wallet, "second/postings.csv", "id")[::2] == [("december",), ("open-1",)]
    verify(wallet, "second", "--previous", "first", "--against", wallet.url)


def test_a_close_that_cannot_be_right_leaves_no_folder(closed):
    assert "not sealed" in close(closed, "2026-01-01", "jan", "dec", status=4)[1]
    assert "in Europe/Berlin" in close(closed, DECEMBER, "jan", "nov", zone="UTC", status=2)[1]
    assert "an earlier day" in close(closed, DECEMBER, "jan", "dec", status=2)[1]
    assert "never overwrites" in close(closed, DECEMBER, "dec", "nov", status=4)[1]
    assert "cannot read" in close(closed, DECEMBER, "jan", "oct", status=4)[1]
    forge(closed, "nov/closing.csv", ("10.00", "11.00"))
    assert "do not lead" in close(closed, DECEMBER, "jan", "nov", status=1)[1]
    forge(closed, "nov/postings.csv", ("10.00", "11.00"))
    assert "other balances" in close(closed, DECEMBER, "jan", "nov", status=1)[1]
    assert sorted(it.name for it in closed.directory.iterdir()) == ["dec", "nov"]


def test_a_changed_or_missing_file_fails(closed):
    files = sorted((closed.directory / "dec").iterdir())
    assert len(files) == 7
    for file in files:
        kept = file.read_bytes()
        file.write_bytes(kept + b"\n")
        assert file.name in verify(closed, "dec", status=1)
        file.unlink()
        assert f"{file.name} is missing" in verify(closed, "dec", status=1)
        file.write_bytes(kept)


@pytest.mark.parametrize(
    ("file", "replacements", "flag", "message"),
    [
        ("dec/postings.csv", [("20.00", "21.00")], None, "the postings of ann do not lead"),
        ("dec/postings.csv", [(",20.00", ",21.00")], None, "EUR does not add up to 0"),
        ("dec/postings.csv", [(",20.00", ",200.0")], None, "other decimals"),
        ("dec/postings.csv", [("2025-12-01", NOVEMBER)], None, "line 2 of postings.csv: its date"),
        ("dec/closing.csv", [("29.00", "28.00"), ("2.00", "3.00")], None, "the postings of ann do not lead"),
        ("dec/closing.csv", [("sum,,EUR,0.00", "sum,,EUR,5.00")], None, "neither an account nor a sum"),
        ("dec/closing.csv", [("sum,", "Account,ghost,EUR,9.00,0.00\nsum,")], None, "neither an account nor a sum"),
        ("dec/entries.csv", [(",seal,", ",set,")], None, "does not end with its seal"),
        ("dec/entries.csv", [("entry,", "garbage,")], None, "lacks a column"),
        ("dec/previous.SHA256SUMS", [("closing", "garbage")], None, "is not the closing.csv"),
        ("dec/close.json", [('"format": 1', '"format": 0')], None, "no release has its format"),
        ("nov/postings.csv", [("10.00", "11.00")], "--previous", "do not lead"),
        ("nov/entries.csv", [("hotel", "motel")], "--previous", "another digest"),
        ("dec/entries.csv", [("40.00", "41.00")], "--against", "they give another entries.csv"),
        ("dec/postings.csv", [("december", "other")], "--against", "they give another postings.csv"),
    ],
)
def test_a_forgery_with_right_hashes_fails(closed, file, replacements, flag, message):
    forge(closed, file, *replacements)
    flags = {None: (), "--previous": (flag, "nov"), "--against": (flag, closed.url)}[flag]
    assert message in verify(closed, "dec", *flags, status=1)


def test_the_previous_close_is_compared_with_the_books_too(closed):
    forge(closed, "nov/postings.csv", ("november", "other"))
    shutil.rmtree(closed.directory / "dec")
    close(closed, DECEMBER, "dec", "nov")
    (closed.directory / "dec/notes.txt").touch()
    said = verify(closed, "dec", "--previous", "nov")
    assert "books were not compared" in said
    assert "notes.txt is no part" in said
    assert "the close nov" in verify(closed, "dec", "--previous", "nov", "--against", closed.url, status=1)


def test_a_first_close_begins_with_nothing(closed):
    forge(closed, "nov/opening.csv", ("held\n", "held\naccount,ann,EUR,0.00,0.00\n"))
    assert "no opening balances" in verify(closed, "nov", status=1)


def test_a_close_of_a_newer_release_is_not_called_invalid(closed):
    forge(closed, "dec/close.json", ('"format": 1', '"format": 2'))
    assert "newer" in verify(closed, "dec", status=3)


def test_books_that_were_rewound_fail(node, doctor, files):
    wallet = Wallet(doctor, files, node.call, f"redis://{node.address}", "bü%41cher")
    wallet.call = lambda *words: node.call(*(it.encode().decode("latin-1") if it == wallet.name else it for it in words))
    wallet.fill().run("backup", node.directory, "--to", "backup")
    index = last_index(wallet, node, wallet.name)
    book_two_months(wallet)
    close(wallet, NOVEMBER, "nov")
    close(wallet, DECEMBER, "dec", "nov")
    verify(wallet, "dec", "--against", wallet.url)
    wallet("ALLOW", "payments", "ann", "bob")
    routes, flags = wallet("ROUTES"), ("--pattern", wallet.name, "--replace", "--into", wallet.url)
    for source in ((node.directory, "--to-index", index, "--dry-run"), ("backup",)):
        assert f"seals UNDONE: {NOVEMBER}, {DECEMBER}" in "".join(wallet.run("restore", *source, *flags))
    assert wallet("ROUTES") == routes != []
    assert "they lack its seal" in verify(wallet, "dec", "--against", wallet.url, status=1)
    wallet("SEAL", DECEMBER)
    assert "is intact" in wallet.audit()
    assert "they give another" in verify(wallet, "dec", "--against", wallet.url, status=1)
    shutil.rmtree(files / "dec")
    assert "do not continue" in close(wallet, DECEMBER, "dec", "nov", status=1)[1]
