"""Statements, balances and exports go by the entries' times after a clock was set back. It needs Debian's libfaketime."""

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


def start(server, stack, offset):
    group = Group(server, [0], ("--holdfast-clock-ahead-max", "0"))
    clock = SteppingClock(group.directory)
    clock.set(offset)
    group.nodes[0].environment |= clock.environment()
    return clock, stack.enter_context(group).leader()


@pytest.fixture
def just_corrected(server, stack, wallet_at):
    """A ledger whose last change has paid `wrong` while its clock was ahead. Also the true times before and after that."""
    clock, node = start(server, stack, 0)
    wallet = wallet_at(node)

    def set_clock(offset):
        clock.set(offset)
        wait_for(lambda: abs(int(node.call("TIME")[0]) - time.time() - offset) < 5, "the step")

    set_clock(AHEAD_SECONDS)
    before = quiet_moment()
    wallet("TRANSFER", "wrong", "cash", "bob", "1")
    times = before, quiet_moment()
    set_clock(0)
    return wallet, times


@pytest.fixture
def corrected(just_corrected):
    """It has then paid `first` and `second`. Also three true times around those."""
    wallet, (_, *times) = just_corrected
    for payment in ("first", "second"):
        wallet("TRANSFER", payment, "cash", "bob", "1")
        times.append(quiet_moment())
    return wallet, times


def test_a_clock_that_is_still_ahead_gives_no_empty_period(server, stack, wallet_at):
    before = quiet_moment()
    wallet = wallet_at(start(server, stack, AHEAD_SECONDS)[1])
    assert "ahead of this machine" in wallet.refused_statement("bob", "--after", before, "--until", quiet_moment(), status=4)
    assert len(wallet.statement("bob", "--until", quiet_moment() + AHEAD_SECONDS * 1000)) == 3


def test_a_step_counts_before_the_ledger_changes_again(just_corrected):
    wallet, (before, _) = just_corrected
    now = quiet_moment()
    assert "clock was wrong" in wallet.refused_statement("bob", "--after", before, "--until", now, status=4)
    assert wallet.statement("bob", "--until", now)[-1]["id"] == "wrong"
    assert wallet.rows("export", "--after", now) == []
    assert [it["balance"] for it in wallet.rows("balances", "--at", now) if it["name"] == "bob"] == [wallet("BALANCE", "bob")]


def test_a_period_has_the_entries_of_its_true_times(corrected):
    wallet, (during, between, end) = corrected
    wallet("TRANSFER", "third", "cash", "bob", "1")
    [line] = wallet.statement("bob", "--after", between, "--until", end)
    assert line["id"] == "second"
    assert between < datetime.datetime.fromisoformat(line["time"]).timestamp() * 1000 <= end
    assert [it["id"] for it in wallet.statement("bob", "--until", between)][-2:] == ["wrong", "first"]
    assert [it["id"] for it in wallet.rows("export", "--after", between, "--until", end)] == ["second"] * 2
    assert [it["balance"] for it in wallet.rows("balances", "--at", between) if it["name"] == "bob"] == ["27.25"]
    assert "clock was wrong" in wallet.refused_statement("bob", "--until", during, status=4)
    assert "clock was wrong" in wallet.report("balances", "--at", during, status=4)[1]
    assert "is intact" in wallet.audit()
    wallet.call("ACL", "SETUSER", "auditor", "on", ">secret", "~*", "+@read", "+ping", "-get")
    wallet.url = wallet.url.replace("//", "//auditor:secret@")
    assert [it["id"] for it in wallet.statement("bob", "--until", between)][-2:] == ["wrong", "first"]
