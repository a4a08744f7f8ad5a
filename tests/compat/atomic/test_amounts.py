"""INCRBYDECIMAL, HINCRBYDECIMAL and ASSERT against Python's `decimal`, with a Redis replica and a restart."""

import decimal
import operator
import random
from decimal import Decimal

from servers import Server, flavour_of
from servers.polling import wait_for
from servers.references import REDIS_8
from servers.resp3 import Client, ReplyError

_DIGITS_MAX = 80
_PAIRS_COUNT = 400
_FAR_MS = 4_000_000_000_000
_EXACT = decimal.Context(prec=3 * _DIGITS_MAX, traps=[decimal.Inexact])


def test_sums_and_comparisons_are_exact(server, dice):
    with Server(flavour_of(server), extra=("--holdfast-replica-format", "7.4")) as node:
        following = ("--replicaof", "127.0.0.1", str(node.port))
        with (
            Server(flavour_of(REDIS_8.binary()), "volatile", following) as redis,
            Client(node.port) as ours,
            Client(redis.port) as theirs,
        ):
            wait_for(lambda: theirs.info()["master_link_status"] == "up", "the replica")
            sums = [_check_pair(ours, dice, number) for number in range(_PAIRS_COUNT)]
            _check_scores(ours)
            ours("SET", "done", 1)
            wait_for(lambda: theirs("GET", "done"), "the replica to catch up")
            # A full sync would hide a wrong command.
            assert theirs.info()["cmdstat_rename"].startswith(f"calls={sum(map(bool, sums))},")
            _check_stored(theirs, sums)
        node.kill()
        node.start()
        with Client(node.port) as ours:
            _check_stored(ours, sums)
    assert 0 < sums.count(None) < len(sums), "some sums, but not all, must be too long"


def _amount(dice: random.Random) -> str:
    length = dice.choice((1, 2, 5, 19, 20, 40, _DIGITS_MAX - 1, _DIGITS_MAX, _DIGITS_MAX + 1))
    digits = "".join(dice.choices(dice.choice(("0123456789", "09", "9", "0")), k=length))
    point = dice.randint(0, length)
    return dice.choice(("", "+", "-", "-")) + dice.choice((digits, f"{digits[:point]}.{digits[point:]}"))


def _sum(value: str, amount: str) -> str | None:
    total = _EXACT.add(Decimal(value), Decimal(amount))
    text = f"{total or total.copy_abs():f}"
    return text if all(sum(map(str.isdigit, it)) <= _DIGITS_MAX for it in (value, amount, text)) else None


def _check_pair(client: Client, dice: random.Random, number: int) -> str | None:
    value, amount = _amount(dice), _amount(dice)
    total = _sum(value, amount)
    setup = ("SET", "k", value, "PXAT", _FAR_MS)
    # The replica must have the sum before the RENAME, and nothing of a rollback.
    for commands in (
        [setup, ("INCRBYDECIMAL", "k", amount), ("RENAME", "k", number)],
        [("HSETEX", "h", "PXAT", _FAR_MS, "FIELDS", 1, number, value), ("HINCRBYDECIMAL", "h", number, amount)],
    ):
        replies = _transact(client, *commands)
        assert (replies and replies[1]) == total, f"{value} + {amount}"
    operand = dice.choice((amount, value[:-1] + dice.choice("09"), f"{Decimal(value):e}"))
    name = dice.choice(("lt", "le", "gt", "ge"))
    holds = _transact(client, setup, ("ASSERT", "k", "GET", name, operand)) is not None
    assert holds == getattr(operator, name)(Decimal(value), Decimal(operand)), f"{value} {name} {operand}"
    return total


def _check_scores(client: Client) -> None:
    """A double stands for its shortest text."""
    for score in ("0.1", "0.3", "1.1e30", "-inf"):
        guards = [("ASSERT", "z", "ZSCORE", "m", name, score) for name in ("LE", "GE")]
        assert _transact(client, ("ZADD", "z", score, "m"), *guards), score


def _transact(client: Client, *commands: tuple[object, ...]) -> list[object] | None:
    """The replies, or None after a rollback."""
    for command in (("MULTI",), ("ATOMIC",), ("INCRBYDECIMAL", "n", 0), *commands):
        client(*command)
    try:
        return list(client("EXEC"))[2:]
    except ReplyError as error:
        if "ROLLEDBACK 4" not in str(error):
            raise
        return None


def _check_stored(client: Client, sums: list[str | None]) -> None:
    names, ttls = range(len(sums)), [_FAR_MS if it else -2 for it in sums]
    assert client("MGET", *names) == sums
    assert client("HMGET", "h", *names) == sums
    assert [client("PEXPIRETIME", name) for name in names] == ttls
    assert client("HPEXPIRETIME", "h", "FIELDS", len(sums), *names) == ttls
