"""`holdfast-doctor ledger statement` prints a whole period, or nothing."""

import csv
import datetime
import io

from servers.polling import wait_for

from .wallet import SMALL_JOURNAL, volumes_of


def ms_of(line):
    return int(line["entry"].partition("-")[0])


def lines_of(wallet, account):
    """What the server has in memory, oldest first, with the times that the doctor adds."""
    cursor, lines = wallet("STATEMENT", account, "COUNT", 1000)
    assert str(cursor) == "0"
    epoch = datetime.datetime(1970, 1, 1)
    times = ((epoch + datetime.timedelta(milliseconds=ms_of(line))).isoformat(timespec="milliseconds") for line in lines)
    return [{**line, "time": f"{time}Z"} for line, time in zip(lines, times, strict=True)][::-1]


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


def test_every_period_equals_the_servers_statement_from_before_the_archive_run(old_wallet):
    last_archived = pay(old_wallet, range(8))[5]
    # A group that has not read the last entries keeps them in memory, although they are archived.
    old_wallet.call("XGROUP", "CREATE", old_wallet.journal, "slow", last_archived)
    expected = {account: lines_of(old_wallet, account) for account in ("ann", "bob", "cash", "yen")}
    assert [len(lines) for lines in expected.values()] == [4, 11, 9, 0]
    old_wallet.archive("--file-bytes", 600)
    assert len(old_wallet.entries()) == 2
    for account, lines in expected.items():
        assert old_wallet.statement(account, *old_wallet.archived) == lines
    pay(old_wallet, range(8, 11))
    lines = old_wallet.statement("bob", *old_wallet.archived)
    assert lines[:11] == expected["bob"]
    assert [line["id"] for line in lines[11:]] == ["pay-8", "pay-9", "pay-10"]
    times = [1, *map(ms_of, lines), ms_of(lines[-1]) + 60_000]
    for after, until in zip(times, times[3:] + times[-1:] * 3, strict=True):
        period = [line for line in lines if after < ms_of(line) <= until]
        assert old_wallet.statement("bob", *old_wallet.archived, "--after", after, "--until", until) == period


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


def test_only_a_period_that_reaches_archived_entries_needs_the_archive(old_wallet):
    archived = pay(old_wallet, range(2))
    old_wallet.archive()
    recent = pay(old_wallet, range(2, 4))
    assert [line["entry"] for line in old_wallet.statement("bob", "--after", archived[1])] == recent
    for flags in ([], ["--after", archived[0]], ["--until", archived[0]]):
        assert "--archive" in old_wallet.refused_statement("bob", *flags, status=4)
    old_wallet.call("XDEL", old_wallet.journal, recent[0])
    assert "--archive" in old_wallet.refused_statement("bob", "--after", archived[1], status=4)


def test_files_outside_the_period_are_not_needed(old_wallet):
    entries = pay(old_wallet, range(8))
    old_wallet.archive("--file-bytes", 1)
    files = old_wallet.files()
    assert len(files) == 21
    for file in files[:14] + files[19:]:
        file.unlink()
    lines = old_wallet.statement("bob", *old_wallet.archived, "--after", entries[1], "--until", entries[3])
    assert [line["entry"] for line in lines] == entries[2:4]
    assert files[19].name in old_wallet.refused_statement("bob", *old_wallet.archived, "--after", entries[1], status=1)


def test_a_gap_anywhere_in_the_period_is_an_error(old_wallet):
    entries = pay(old_wallet, range(9))
    old_wallet.call("XDEL", old_wallet.journal, entries[3], entries[8])
    for after, until in ((2, 5), (1, 5), (1, 3), (7, 8)):
        assert "lost" in old_wallet.refused_statement("bob", "--after", entries[after], "--until", entries[until], status=1)
    assert len(old_wallet.statement("bob", "--after", entries[4], "--until", entries[6])) == 2
    old_wallet.call("XTRIM", old_wallet.journal, "MINID", entries[0])
    assert "lost" in old_wallet.refused_statement("bob", "--until", entries[1], status=1)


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
    assert output.endswith(""",'+15555550100,'@shop,-1.00,-103.50,"a;'=1+1"\n""")
    wallet("TRANSFER", "000417", "cash", "@shop", "1", "MEMO", "für".encode()[:2].decode("latin-1"))
    output, _ = wallet.run("ledger", "statement", wallet.url, wallet.name, "cash")
    assert output.endswith(",'000417,'@shop,-1.00,-104.50,f\\xc3\n")


def test_bad_input_is_an_error(old_wallet):
    assert "NOACCOUNT" in old_wallet.refused_statement("nobody", status=4)
    assert "--after is above --until" in old_wallet.refused_statement("bob", "--after", 9, "--until", 8, status=2)
    old_wallet.call("DEL", old_wallet.accounts)
    assert "BROKEN" in old_wallet.refused_statement("bob", status=1)
