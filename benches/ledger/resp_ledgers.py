"""The ledger on Holdfast, and a Lua script with the same guarantees on Valkey."""

from abc import ABC, abstractmethod

from runs import CLIENTS_COUNT, OPENING_BALANCE, Run, run_transfers, verify
from servers.resp3 import Client

LEDGER = "bank"
JOURNAL = f"hf-ledger:{{{LEDGER}}}:journal"
_CALLS_PER_SCRIPT = 1000
# It remembers each id for a week with its terms and its outcome, also a refusal. Amounts are integers.
_TRANSFER_SCRIPT = """
local from, to, journal = unpack(KEYS)
local id, payer, payee, amount = unpack(ARGV)
local record = 'id:' .. id
local terms, entry = payer .. ' ' .. payee .. ' ' .. amount .. ' ', ''
local found = redis.call('MGET', record, from, to)
if found[1] then
  if found[1]:sub(1, #terms) ~= terms then return redis.error_reply('CONFLICT other terms') end
  entry = found[1]:sub(#terms + 1)
else
  if found[2] and found[3] and tonumber(found[2]) >= tonumber(amount) then
    entry = redis.call('XADD', journal, '*', 'id', id, 'from', payer, 'to', payee, 'amount', amount,
      'from-balance', redis.call('DECRBY', from, amount), 'to-balance', redis.call('INCRBY', to, amount))
  end
  redis.call('SET', record, terms .. entry, 'EX', 604800)
end
if entry == '' then return redis.error_reply('REFUSED no funds or no account') end
return entry"""
_LOOP = """
local sum, time = 0, redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local function name(number) return string.format('%07d', number) end
local function uuid(number)
  return string.format('%08x-%04x-7000-8000-%012x', math.floor(now / 65536), now % 65536, number)
end
for n = ARGV[1], ARGV[2] - 1 do STATEMENT end
return sum"""


def repeat(client: Client, count: int, statement: str) -> int:
    """Runs a Lua statement for each `n` below `count`, and returns what it has added to `sum`.

    It may use the time `now` in milliseconds, the account `name(n)`, and the new UUIDv7 `uuid(n)`.
    """
    script = _LOOP.replace("STATEMENT", statement)
    firsts = range(0, count, _CALLS_PER_SCRIPT)
    return sum(client("EVAL", script, 1, LEDGER, first, min(first + _CALLS_PER_SCRIPT, count)) for first in firsts)


def open_accounts(client: Client, count: int) -> None:
    """An overdraft takes the place of an opening balance. Each transfer is checked against it."""
    repeat(client, count, f"redis.call('LEDGER.OPEN', KEYS[1], name(n), 'EUR', 'OVERDRAFT', {OPENING_BALANCE})")


def entries_count(client: Client) -> int:
    """In the journal and in volumes."""
    return int(client("XINFO", "STREAM", JOURNAL)["entries-added"])


class _RespLedger(ABC):
    """Opens the accounts on a running, empty server."""

    def __init__(self, port: int, accounts_count: int, generator: str) -> None:
        self._port, self._accounts_count, self._generator = port, accounts_count, generator
        self._runs: list[Run] = []
        with Client(port) as client:
            self._transfer = self._open(client)

    def run(self, depth: int, seconds: float, clients_count: int = CLIENTS_COUNT) -> Run:
        load = (self._generator, self._port, self._accounts_count, depth, seconds, f"--transfer={self._transfer}")
        self._runs.append(run_transfers(*load, clients_count=clients_count))
        return self._runs[-1]

    def verify(self) -> None:
        with Client(self._port) as client:
            verify(type(self).__name__, self._accounts_count, self._runs, *self._funds_and_transfers(client))

    @abstractmethod
    def _open(self, client: Client) -> str:
        """Returns the command of a transfer."""

    @abstractmethod
    def _funds_and_transfers(self, client: Client) -> tuple[int, int]:
        """What all accounts can spend, and how many transfers the journal has."""


class BuiltIn(_RespLedger):
    def _open(self, client: Client) -> str:
        open_accounts(client, self._accounts_count)
        return f"LEDGER.TRANSFER {LEDGER} <uuid> <payer> <payee> $$"

    def _funds_and_transfers(self, client: Client) -> tuple[int, int]:
        adding = f"sum = sum + {OPENING_BALANCE} + redis.call('LEDGER.BALANCE', KEYS[1], name(n))"
        return repeat(client, self._accounts_count, adding), entries_count(client) - self._accounts_count


class Scripted(_RespLedger):
    def _open(self, client: Client) -> str:
        repeat(client, self._accounts_count, f"redis.call('SET', 'account:' .. name(n), {OPENING_BALANCE})")
        sha = client("SCRIPT", "LOAD", _TRANSFER_SCRIPT)
        return f"EVALSHA {sha} 3 account:<payer> account:<payee> journal <uuid> <payer> <payee> $$"

    def _funds_and_transfers(self, client: Client) -> tuple[int, int]:
        adding = "sum = sum + redis.call('GET', 'account:' .. name(n))"
        return repeat(client, self._accounts_count, adding), client("XLEN", "journal")
