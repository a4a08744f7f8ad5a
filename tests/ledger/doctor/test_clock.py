"""Statements and archive runs go by the entries' times after a clock was set back. It needs Debian's libfaketime."""

import datetime
import time

import pytest
from servers.clock import SteppingClock
from servers.group import Group
from servers.polling import wait_for

AHEAD_SECONDS = 3000


def quiet_moment():
    time.sleep(0.05)
    ms = time.time_ns() // 1_000_000
    time.sleep(0.05)
    return ms


@pytest.fixture
def corrected(server, stack, wallet_at):
    """A ledger that has paid `wrong` while its clock was ahead, and then `first` and `second`. Also three true times around those."""
    group = Group(server, [0], ("--holdfast-clock-ahead-max", "0"))
    clock, node = SteppingClock(group.directory), group.nodes[0]
    clock.set(0)
    node.environment |= clock.environment()
    stack.enter_context(group)
    wallet = wallet_at(group.leader())

    def set_clock(offset):
        clock.set(offset)
        wait_for(lambda: abs(int(node.call("TIME")[0]) - time.time() - offset) < 5, "the step")

    set_clock(AHEAD_SECONDS)
    wallet("TRANSFER", "wrong", "cash", "bob", "1")
    times = [quiet_moment()]
    set_clock(0)
    for payment in ("first", "second"):
        wallet("TRANSFER", payment, "cash", "bob", "1")
        times.append(quiet_moment())
    return wallet, times


def test_a_period_has_the_entries_of_its_true_times(corrected):
    wallet, (during, between, end) = corrected
    wallet("TRANSFER", "third", "cash", "bob", "1")
    for flags in ((), wallet.archived):
        [line] = wallet.statement("bob", *flags, "--after", between, "--until", end)
        assert line["id"] == "second"
        assert between < datetime.datetime.fromisoformat(line["time"]).timestamp() * 1000 <= end
        assert [it["id"] for it in wallet.statement("bob", *flags, "--until", between)][-2:] == ["wrong", "first"]
        assert "clock was wrong" in wallet.refused_statement("bob", *flags, "--until", during, status=4)
        assert "is intact" in wallet.audit(*flags)
        wallet.archive()
    wallet.call("ACL", "SETUSER", "auditor", "on", ">secret", "~*", "+@read", "+ping", "-get")
    wallet.url = wallet.url.replace("//", "//auditor:secret@")
    assert "permission to GET" in wallet.refused_statement("bob", *wallet.archived, "--until", between, status=4)


def test_entries_are_archived_by_their_true_age(corrected):
    wallet, _ = corrected

    def archive(age):
        wallet.run("journal", "archive", wallet.url, "--to", wallet.archived[1], "--pattern", wallet.journal, "--older-than", age)
        return len(wallet.entries())

    assert archive("20m") == 16
    assert archive("1ms") == 0
    assert "is intact (entries: 16," in wallet.audit(*wallet.archived)
