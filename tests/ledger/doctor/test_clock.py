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
    assert "permission to GET" in wallet.refused_statement("bob", "--until", between, status=4)
