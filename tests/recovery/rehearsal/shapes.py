"""Fills a node with one of the three shapes of data. Short scripts generate it, which is faster than sending it."""

from collections.abc import Callable

from servers.resp3 import Client
from servers.wire import Wire, encode

from .ledger import ACCOUNTS, JOURNAL, OPENING_BALANCE

ITEMS_PER_SCRIPT = 250
STEP_BYTES = 2_000_000
SESSION_SIZES = (300, 600, 1200, 2400)
LOOP = """
local function hex() return string.format('%%08x%%08x', math.random(2e9), math.random(2e9)) end
math.randomseed(ARGV[1])
for number = ARGV[1], ARGV[1] + %d do %s end
return 0
"""
OPEN_ACCOUNT = f"redis.call('HSET', '{ACCOUNTS}', string.format('account:%012d', number), '{OPENING_BALANCE}')"


def run(port: int, statement: str, numbers: range) -> None:
    """Runs a Lua statement for each number. Their count is a multiple of ITEMS_PER_SCRIPT."""
    script, firsts = LOOP % (ITEMS_PER_SCRIPT - 1, statement), numbers[::ITEMS_PER_SCRIPT]
    wire = Wire(port)
    wire.run(b"".join(encode("EVAL", script, 0, first) for first in firsts), len(firsts))
    wire.close()


def fill(port: int, statement: str, target_bytes: int, item_bytes: int = 100) -> int:
    """Runs it until the node uses this much memory. Returns how often."""
    count, step = 0, STEP_BYTES // item_bytes // ITEMS_PER_SCRIPT * ITEMS_PER_SCRIPT
    with Client(port) as client:
        while int(client.info()["used_memory"]) < target_bytes:
            run(port, statement, range(count, count + step))
            count += step
    return count


def open_accounts(port: int) -> None:
    """The few that the load needs in any shape."""
    run(port, OPEN_ACCOUNT, range(ITEMS_PER_SCRIPT))


def one_hash(port: int, target_bytes: int) -> None:
    """The ledger's accounts."""
    fill(port, OPEN_ACCOUNT, target_bytes)


def one_journal(port: int, target_bytes: int) -> None:
    """The ledger's journal, and keys like ONCE's records in its slot: a million for 900 MB or more."""
    record = "redis.call('SET', '{bank}earlier:' .. number, hex(), 'EX', '86400')"
    run(port, record, range(min(target_bytes // 900_000, 1000) * 1000))
    fields = "'id', hex() .. hex(), 'from', '{bank}' .. hex(), 'to', '{bank}' .. hex(), 'amount', '2500'"
    fill(port, f"redis.call('XADD', '{JOURNAL}', '*', {fields})", target_bytes)


def sessions(port: int, target_bytes: int) -> None:
    """Each generation is larger than the last. Four in five of its sessions end before the next begins."""
    for size in SESSION_SIZES:
        key = f"'session:{size}:' .. number"
        login = f"redis.call('SET', {key}, string.rep(hex(), {size // 16}), 'EX', '86400')"
        count = fill(port, login, target_bytes, size)
        if size != SESSION_SIZES[-1]:
            run(port, f"if math.random() < 0.8 then redis.call('DEL', {key}) end", range(count))


SHAPES: dict[str, Callable[[int, int], None]] = {"journal": one_journal, "hash": one_hash, "sessions": sessions}
