"""`ledger balances` and `ledger export` agree with the server and with each other, and are complete or fail."""

import csv
import datetime
import io
import time
import uuid
from decimal import Decimal

import duckdb
import pytest
from servers.polling import wait_for

COLUMNS = ["entry", "id", "time", "date", "ref", "user", "account", "other", "asset", "amount", "balance", "memo"]
COLUMNS += ["kind", "original", "against", "forced", "entry_ms", "entry_sequence", "line"]
LARGEST = "9999999999999999999"


def now_ms():
    return time.time_ns() // 1_000_000


def quiet_moment():
    """A millisecond that has passed, between the earlier calls and the later ones."""
    ms = now_ms() + 5
    wait_for(lambda: now_ms() > ms + 5, "a later moment", pause_seconds=0.005)
    return ms


def query(wallet, file, text):
    return duckdb.connect().execute(text.replace("FILE", f"'{wallet.directory / file}'")).fetchall()


def test_the_trial_balance_has_the_balances_of_its_moment(wallet):
    for name, asset in (("s:a", "EUR"), ("s:b", "EUR"), ("s:vip:c", "EUR"), ("s:d", "JPY")):
        wallet("OPEN", name, asset)
    wallet("TRANSFER", "sales", "cash", "s:a", "1", "AND", "cash", "s:b", "2", "AND", "cash", "s:vip:c", "4")
    moment = quiet_moment()
    wallet("OPEN", "later", "EUR")
    wallet("TRANSFER", "later", "cash", "s:a", "8")
    accounts = [row for row in wallet.rows("balances", "--at", moment) if row["kind"] == "account"]
    assert [row["name"] for row in accounts] == ["ann", "bob", "cash", "s:a", "s:b", "s:d", "s:vip:c", "yen"]
    assert all(row["balance"] == wallet("BALANCE", row["name"], "AT", moment) for row in accounts)
    output, _ = wallet.report("balances", "--group", "s:vip:", "--group", "s:")
    assert output.splitlines() == [
        "kind,name,asset,balance,held",
        "account,ann,EUR,74.75,3.00",
        "account,bob,EUR,25.25,0.00",
        "account,cash,EUR,-115.00,0.00",
        "account,later,EUR,0.00,0.00",
        "account,yen,JPY,0,0",
        "group,s:,EUR,11.00,0.00",
        "group,s:,JPY,0,0",
        "group,s:vip:,EUR,4.00,0.00",
        "sum,,EUR,0.00,3.00",
        "sum,,JPY,0,0",
    ]


def test_an_export_has_both_sides_of_each_leg(wallet):
    before = wallet("ACCOUNT", "ann")["entry"]
    notes = ("REF", "007", "DATE", "2026-02-28", "MEMO", "=1+1")
    entry = wallet("TRANSFER", "sale", "ann", "bob", "3", "AND", "bob", "cash", "0.10", *notes)
    booked = datetime.datetime(1970, 1, 1) + datetime.timedelta(milliseconds=int(entry.partition("-")[0]))
    start = [entry, "sale", f"{booked.isoformat(timespec='milliseconds')}Z", "2026-02-28"]
    postings = [
        ["ann", "bob", "EUR", "-3.00", "71.75"],
        ["bob", "ann", "EUR", "3.00", "28.25"],
        ["bob", "cash", "EUR", "-0.10", "28.15"],
        ["cash", "bob", "EUR", "0.10", "-99.90"],
    ]
    for file in ("rows.csv", "rows.jsonl", "rows.parquet"):
        assert wallet.report("export", "--after", before, "--output", file)[0] == f"{entry}\n"
    found = list(csv.reader(io.StringIO((wallet.directory / "rows.csv").read_text())))
    places = [[*map(int, entry.split("-")), line] for line in (1, 2, 3, 4)]
    rows = list(zip(postings, places, strict=True))
    assert found == [COLUMNS, *([*start, "'007", "default", *it, "'=1+1", "transfer", "", "", "false", *map(str, at)] for it, at in rows)]
    end = ("=1+1", "transfer", None, None, False)
    wanted = [dict(zip(COLUMNS, [*start, "007", "default", *it, *end, *at], strict=True)) for it, at in rows]
    assert wallet.rows("export", "--after", before) == wanted
    assert (wallet.directory / "rows.jsonl").read_text().startswith('{"entry":')
    start[2:] = booked, datetime.date(2026, 2, 28)
    wanted = [(*start, "007", "default", *it[:3], *map(Decimal, it[3:]), *end, *at) for it, at in rows]
    assert query(wallet, "rows.parquet", "SELECT * REPLACE (make_timestamp(epoch_us(time)) AS time) FROM FILE") == wanted
    assert wallet.rows("export")[0]["date"] is None


def test_an_export_tells_refunds_parcels_and_forced_payments_apart(wallet):
    wallet("TRANSFER", "parcel", "ann", "cash", "0.50", "AGAINST", "open-2")
    wallet("REVERSE", "chargeback", "parcel", "FORCE")
    assert [tuple(it[name] for name in ("id", "kind", "original", "against", "forced")) for it in wallet.rows("export")[-6::2]] == [
        ("captured", "capture", None, None, False),
        ("parcel", "transfer", None, "open-2", False),
        ("chargeback", "reversal", "parcel", None, True),
    ]
    assert [it["held"] for it in wallet.rows("balances") if it["name"] == "ann"] == [wallet("ACCOUNT", "ann")["held"]] == ["2.50"]


def test_sql_finds_the_closing_balance_among_the_postings_of_one_millisecond(wallet):
    script = "for at = 1, 25 do redis.call('LEDGER.TRANSFER', KEYS[1], 's' .. at, 'cash', 'bob', 2, 'AND', 'bob', 'ann', 1) end"
    wallet.call("EVAL", script, 1, wallet.name)
    wallet.report("export", "--output", "all.parquet")
    last = "SELECT balance FROM FILE WHERE account = 'bob' ORDER BY entry_ms DESC, entry_sequence DESC, line DESC LIMIT 1"
    assert query(wallet, "all.parquet", last) == [(Decimal(wallet("BALANCE", "bob")),)]
    assert query(wallet, "all.parquet", "SELECT count(*) - count(DISTINCT (entry_ms, entry_sequence, line)) FROM FILE") == [(0,)]


def test_an_export_of_entries_has_what_the_journal_has(wallet):
    wallet("TRANSFER", "parcel", "ann", "cash", "0.50", "AGAINST", "open-2", "REF", "order", "DATE", "2026-02-28")
    wallet("CAPTURE", "open-2", 0)
    wallet("ALLOW", "payments", "a*", "b*", "FORCE")
    wallet("REVOKE", "payments", "a*", "b*")
    wallet("SEAL", "2026-02-28")
    rows = {(it["entry"], it["line"]): it for it in wallet.rows("export", "--entries")}
    renamed = {"force": "forced", "from-balance": "from_balance", "to-balance": "to_balance"}
    for entry, words in wallet.entries():
        for field, value in zip(words[::2], words[1::2], strict=True):
            name, _, line = field.partition(".")
            row = rows[entry, int(line or 1)]
            if name == "deadline" and value:
                assert round(datetime.datetime.fromisoformat(row[name]).timestamp() * 1000) == int(value)
            elif name not in ("deadline", "lifetime", "left", "from-links", "to-links"):
                cell = row["through" if row["kind"] == "seal" and name == "date" else renamed.get(name, name)]
                assert (("no", "yes")[cell] if isinstance(cell, bool) else str(cell)) == value, (row, field)
    assert len(rows) == len(wallet.entries()) + 1
    wallet.report("export", "--entries", "--output", "entries.parquet")
    assert query(wallet, "entries.parquet", "SELECT account, overdraft, user FROM FILE WHERE frozen") == [("yen", "7", "default")]


def test_each_cell_is_text_by_itself(wallet):
    bakery, payment = "bäckerei".encode().decode("latin-1"), uuid.UUID("01a0c4de-9700-4c54-8917-90dbeb1c02f3")
    wallet("OPEN", bakery, "EUR")
    binary = payment.bytes.decode("latin-1")
    wallet("TRANSFER", binary, "cash", bakery, "2", "MEMO", "Br\xc3\0\x1b", "REF", "NOV-26")
    wallet("REVERSE", "sixteen-letters.", binary)
    sale, _, refund = wallet.rows("export")[-3:]
    assert [sale[it] for it in ("id", "account", "memo", "ref")] == [str(payment), "bäckerei", "Br\\xc3\0\x1b", "NOV-26"]
    assert (refund["id"], refund["original"]) == ("sixteen-letters.", str(payment))
    sale = list(csv.DictReader(io.StringIO(wallet.report("export")[0])))[-3]
    assert [sale[it] for it in ("id", "account", "memo", "ref")] == [f"'{payment}", "bäckerei", r"Br\xc3\x00\x1b", "'NOV-26"]
    assert wallet.statement("cash")[-2]["id"] == str(payment)


def test_duckdb_computes_the_same_trial_balance_from_parquet(wallet):
    wallet("OPEN", "mint", "WEI", "DECIMALS", 18, "OVERDRAFT", "UNLIMITED")
    wallet("OPEN", "rich", "WEI")
    wallet("TRANSFER", "exact", "mint", "rich", f"{LARGEST}.000000000000000001")
    wallet("REVERSE", "back", "split", "AMOUNTS", 2, "0.01", "0")
    # Their memos fill more than one row group.
    script = """for at = 1, 140 do
        local words = {'LEDGER.TRANSFER', KEYS[1], 'many-' .. at, 'MEMO', string.rep('m', 1000)}
        for leg = 1, 64 do
            for _, word in ipairs({'0.0' .. (at % 9 + 1), 'bob', 'cash', leg < 64 and 'AND' or nil}) do table.insert(words, 4, word) end
        end
        redis.call(unpack(words))
    end"""
    wallet.call("EVAL", script, 1, wallet.name)
    moment = quiet_moment()
    wallet("TRANSFER", "later", "cash", "bob", "1")
    wallet.report("export", "--output", "all.parquet")
    assert query(wallet, "all.parquet", "SELECT count(DISTINCT row_group_id) FROM parquet_metadata(FILE)") == [(2,)]
    rows = [row for row in wallet.rows("balances", "--at", moment) if row["asset"] != "JPY"]
    wanted = {(row["name"] or None, row["asset"], Decimal(row["balance"])) for row in rows}
    sums = f"SELECT account, asset, sum(amount) FROM FILE WHERE epoch_ms(time) <= {moment} GROUP BY asset, ROLLUP (account)"
    assert set(query(wallet, "all.parquet", sums)) == wanted
    wallet.report("balances", "--at", moment, "--output", "balances.parquet")
    assert set(query(wallet, "balances.parquet", "SELECT name, asset, balance FROM FILE WHERE asset <> 'JPY'")) == wanted


def test_parquet_escapes_bytes_and_rounds_nothing(wallet):
    before = wallet("ACCOUNT", "ann")["entry"]
    wallet.report("export", "--after", before, "--output", "empty.parquet")
    assert query(wallet, "empty.parquet", "SELECT count(*) FROM FILE") == [(0,)]
    wallet("TRANSFER", "a\xff", "cash", "bob", "1", "MEMO", "Zoë".encode().decode("latin-1"))
    wallet.report("export", "--after", before, "--output", "text.parquet")
    assert query(wallet, "text.parquet", "SELECT DISTINCT id, memo, ref, date FROM FILE") == [("a\\xff", "Zoë", None, None)]
    for number in range(11):
        wallet("TRANSFER", f"huge-{number}", "cash", "bob", LARGEST)
    assert "more than 20 digits" in wallet.report("export", "--output", "huge.parquet", status=4)[1]
    assert not (wallet.directory / "huge.parquet").exists()
    assert wallet.rows("export")[-1]["balance"] == wallet("BALANCE", "bob")


def test_exports_that_go_on_have_no_gap_and_no_double(wallet):
    last, parts = "0-0", []
    for run in range(5):
        # A script books its payments in one millisecond.
        script = "for at = 1, ARGV[2] do redis.call('LEDGER.TRANSFER', KEYS[1], ARGV[1] .. at, 'cash', 'bob', 1) end"
        wallet.call("EVAL", script, 1, wallet.name, f"run-{run}-", [12, 0, 1, 3, 0][run])
        until = ("--until", quiet_moment()) if run % 2 else ()
        wallet("TRANSFER", f"after-{run}", "cash", "ann", "1")
        last = wallet.report("export", "--after", last, *until, "--output", f"{run}.csv")[0].strip()
        parts += (wallet.directory / f"{run}.csv").read_text().splitlines()[1:]
    output, messages = wallet.report("export")
    assert parts == output.splitlines()[1:]
    assert messages == f"postings: {2 * (4 + 16 + 5)}; go on with --after {last}\n"


@pytest.mark.parametrize(
    ("flags", "status", "message"),
    [
        (("balances", "--at", "2099-01-01T00:00:00Z"), 4, "may lack entries up to 2099"),
        (("balances", "--at", "2020-01-01T00:00:00Z"), 4, "no account at that moment"),
        (("balances", "--group", "bob", "--group", "sellers:"), 4, "begins with sellers:"),
        (("export", "--until", "2099-01-01T00:00:00Z"), 4, "may lack entries up to 2099"),
        (("export", "--after", "2099-01-01T00:00:00Z"), 4, "may lack entries up to 2099"),
        (("export", "--after", "1799000000000000"), 4, "may lack entries"),
        (("export", "--by", "date", "--until", "2099-01-01"), 4, "may lack entries up to 2099-01-01T23:59:59.999Z"),
        (("export", "--by", "date", "--after", "2099-01-01"), 4, "may lack entries up to 2099"),
        (("export", "--by", "date", "--after", "2026-02-01", "--until", "2026-01-01"), 2, "above --until"),
        (("export", "--by", "date", "--until", "2026-01-01T12:00:00Z"), 2, "not the end of a day"),
        (("balances", "--by", "date", "--zone", "Europe/Bonn"), 2, "time zone"),
        (("export", "--after", "2026-11-30"), 2, "add --by date"),
        (("balances", "--zone", "UTC"), 2, "needs --by date"),
        (("export", "--after", "1700000000000-5"), 4, "has no entry 1700000000000-5"),
        (("export", "--after", "4000000000000-0"), 4, "has no entry 4000000000000-0"),
        (("export", "--until", "4000000000000-0"), 4, "has no entry 4000000000000-0"),
        (("export", "--after", ""), 2, "invalid value"),
        (("export", "--db", "1"), 4, "NOLEDGER"),
    ],
)
def test_a_result_that_could_be_incomplete_leaves_no_file(wallet, flags, status, message):
    output, messages = wallet.report(*flags, "--output", "result.csv", status=status)
    assert (output, list(wallet.directory.iterdir())) == ("", [])
    assert message in messages


def test_a_file_is_neither_overwritten_nor_misnamed(wallet):
    (wallet.directory / "kept.csv").write_text("precious")
    assert "never overwrites" in wallet.report("export", "--output", "kept.csv", status=4)[1]
    assert (wallet.directory / "kept.csv").read_text() == "precious"
    assert "cannot write the format" in wallet.report("balances", "--output", "sheet.xlsx", status=2)[1]


def test_a_lost_entry_fails_both(editable):
    editable.edit("XDEL", editable.journal, editable.entries()[5][0])
    for command in ("balances", "export"):
        assert "an entry is lost" in editable.report(command, "--output", "result.csv", status=1)[1]
    assert not list(editable.directory.iterdir())
