"""`holdfast-doctor ledger statement` prints a whole period, or nothing."""

import csv
import datetime
import io

from servers.polling import wait_for

from .wallet import SMALL_JOURNAL, volumes_of

SHARED_FIELDS = ("entry", "id", "other", "amount", "balance", "memo")


def ms_of(line):
    return int(line["entry"].partition("-")[0])


def lines_of(wallet, account):
    """What the server has in memory, oldest first, with the times that the doctor adds."""
    cursor, lines = wallet("STATEMENT", account, "COUNT", 1000)
    assert str(cursor) == "0"
    epoch = datetime.datetime(1970, 1, 1)
    times = ((epoch + datetime.timedelta(milliseconds=ms_of(line))).isoformat(timespec="milliseconds") for line in lines)
    return [{**{it: line[it] for it in SHARED_FIELDS}, "time": f"{time}Z"} for line, time in zip(lines, times, strict=True)][::-1]


def pay(wallet, numbers):
    """Each payment to bob has a millisecond of its own. Returns the entries."""
    entries = []
    for number in numbers:
        last_ms = int(wallet("ACCOUNT", "bob")["entry"].partition("-")[0])
        wait_for(lambda ms=last_ms: now_ms(wallet) > ms + 1, "the next millisecond", pause_seconds=0.001)
        entries.append(wallet("TRANSFER", f"pay-{number}", "cash", "bob", number + 1))
    return entries


def now_ms(wallet):
    seconds, micros = map(int, wallet.call("TIME"))
    return seconds * 1000 + micros // 1000


def test_every_period_equals_the_servers_statement_from_before_the_archive_run(recorded):
    wallet = recorded("slow")
    expected = wallet.facts["slow"]
    assert [len(lines) for lines in expected.values()] == [4, 11, 9, 0]
    assert len(wallet.entries()) == 2
    for account, lines in expected.items():
        assert wallet.statement(account, *wallet.archived) == lines
    pay(wallet, range(8, 11))
    lines = wallet.statement("bob", *wallet.archived)
    assert lines[:11] == expected["bob"]
    assert [line["id"] for line in lines[11:]] == ["pay-8", "pay-9", "pay-10"]
    times = [1, *map(ms_of, lines), ms_of(lines[-1]) + 60_000]
    for after, until in zip(times[:-1], times[3:] + times[-1:] * 2, strict=True):
        period = [line for line in lines if after < ms_of(line) <= until]
        assert wallet.statement("bob", *wallet.archived, "--after", after, "--until", until) == period


def test_every_period_equals_the_servers_statement_at_any_age(start_group, wallet_at):
    node = start_group(*SMALL_JOURNAL, size=1).leader()
    wallet = wallet_at(node)
    entries = pay(wallet, range(200))
    wait_for(lambda: len(volumes_of(node)) > 2, "volumes")
    lines = [{**line, "user": "default"} for line in lines_of(wallet, "bob")]
    assert [line["entry"] for line in lines[3:]] == entries
    assert wallet.statement("bob") == lines
    for first in range(3, 180, 37):
        after, *period = lines[first : first + 21]
        for bound in (lambda line: line["entry"], ms_of):
            assert wallet.statement("bob", "--after", bound(after), "--until", bound(period[-1])) == period


def test_only_a_period_that_reaches_archived_entries_needs_the_archive(recorded):
    wallet = recorded("tiny")
    archived = wallet.facts["tiny"][-2:]
    recent = pay(wallet, range(8, 10))
    assert [line["entry"] for line in wallet.statement("bob", "--after", archived[1])] == recent
    for flags in ([], ["--after", archived[0]], ["--until", archived[0]]):
        assert "--archive" in wallet.refused_statement("bob", *flags, status=4)


def test_files_outside_the_period_are_not_needed(recorded):
    wallet = recorded("tiny")
    entries = wallet.facts["tiny"]
    files = wallet.files()
    assert len(files) == 21
    for file in files[:14] + files[19:]:
        file.unlink()
    lines = wallet.statement("bob", *wallet.archived, "--after", entries[1], "--until", entries[3])
    assert [line["entry"] for line in lines] == entries[2:4]
    assert files[19].name in wallet.refused_statement("bob", *wallet.archived, "--after", entries[1], status=1)


def test_a_gap_anywhere_in_the_period_is_an_error(editable):
    entries = pay(editable, range(9))
    editable.edit("XDEL", editable.journal, entries[3], entries[8])
    for after, until in ((2, 5), (1, 5), (1, 3), (7, 8)):
        assert "lost" in editable.refused_statement("bob", "--after", entries[after], "--until", entries[until], status=1)
    assert len(editable.statement("bob", "--after", entries[4], "--until", entries[6])) == 2
    editable.edit("XTRIM", editable.journal, "MINID", entries[0])
    assert "lost" in editable.refused_statement("bob", "--until", entries[1], status=1)


def test_text_stays_text_and_amounts_stay_numbers(wallet):
    memo = '=HYPERLINK("x"),\n"Zoë"'
    wallet("OPEN", "@shop", "EUR")
    entry = wallet("TRANSFER", "+1+1", "cash", "@shop", "2.5", "MEMO", memo.encode().decode("latin-1"))
    output, _ = wallet.run("ledger", "statement", wallet.url, wallet.name, "cash")
    head, _, row = csv.reader(io.StringIO(output))
    assert head == ["entry", "time", "id", "other", "amount", "balance", "memo"]
    assert [row[0], *row[2:]] == [entry, "'+1+1", "'@shop", "-2.50", "-102.50", f"'{memo}"]
    line = wallet.statement("cash")[-1]
    assert (line["id"], line["memo"], line["charset"]) == ("+1+1", memo, "utf-8")
    wallet("TRANSFER", "+15555550100", "cash", "@shop", "1", "MEMO", "a;=1+1")
    output, _ = wallet.run("ledger", "statement", wallet.url, wallet.name, "cash")
    assert output.endswith(""",'+15555550100,'@shop,-1.00,-103.50,"'a;'=1+1"\n""")
    wallet("TRANSFER", "000417", "cash", "@shop", "1", "MEMO", "für".encode()[:2].decode("latin-1"))
    output, _ = wallet.run("ledger", "statement", wallet.url, wallet.name, "cash")
    assert output.endswith(",'000417,'@shop,-1.00,-104.50,f\\xc3\n")


def test_bad_input_is_an_error(editable):
    for start in ("2099-01-01T00:00:00Z", "4000000000000-0"):
        assert "may lack entries" in editable.refused_statement("bob", "--after", start, status=4)
    assert "NOACCOUNT" in editable.refused_statement("nobody", status=4)
    assert "--after is above --until" in editable.refused_statement("bob", "--after", 9, "--until", 8, status=2)
    editable.edit("DEL", editable.accounts)
    assert "BROKEN" in editable.refused_statement("bob", status=1)
