"""What a ledger costs on one node: memory, log and pauses."""

import contextlib
import time
from collections.abc import Callable, Iterator

from resp_ledgers import JOURNAL, BuiltIn, entries_count, open_accounts, repeat
from servers import Server, flavour_of
from servers.generators import load_generator
from servers.polling import wait_for
from servers.probe import Probe
from servers.resp3 import Client

SIZE_MIN = 1000
NO_VOLUMES = ("--holdfast-ledger-journal-bytes", "1024gb")
_BUCKETS = "hf-ledger:*:ids-*"
_ARCHIVER_GROUP = "holdfast-journal"
# The padding of the log's frames is small beside pipelines of this depth.
_LOG_DEPTH = 200
_PROBES_PER_SECOND = 1000
_ID_SECONDS = 2
# Large values are freed in the background.
_SETTLING_SECONDS = 1

Row = tuple[str, str]


def measure(binary: str, size: int) -> Iterator[Row]:
    with _node(binary, *NO_VOLUMES) as (_, client):
        yield from _memory(client, size)
    with _node(binary) as (port, client):
        yield _log_bytes(port, client)
    with _node(binary) as (port, client):
        open_accounts(client, 2)
        began = time.monotonic()
        repeat(client, size, _call("TRANSFER", 2))
        # The holds must all exist before their deadline. Each takes about as long as a transfer.
        lead_ms = int(1000 * (2 + 2.5 * (time.monotonic() - began)))
        yield _forgotten_ids(port, client)
    with _node(binary) as (port, client):
        yield _expiring_holds(port, client, size, lead_ms)


@contextlib.contextmanager
def _node(binary: str, *options: str) -> Iterator[tuple[int, Client]]:
    with Server(flavour_of(binary), extra=options) as server, Client(server.port) as client:
        yield server.port, client


def _call(command: str, accounts_count: int, *options: str) -> str:
    """A Lua statement that moves or holds 12.34 between two accounts."""
    payer = f"n * 7919 % {accounts_count}"
    payee = f"(n * 7919 + 1 + n * 104729 % {accounts_count - 1}) % {accounts_count}"
    words = ("uuid(n)", f"name({payer})", f"name({payee})", "'12.34'", *options)
    return f"redis.call('LEDGER.{command}', KEYS[1], {', '.join(words)})"


def _trim(client: Client) -> None:
    """Only archived entries may be trimmed, so it first moves the archiver's mark to the end."""
    client("XGROUP", "SETID" if client("XINFO", "GROUPS", JOURNAL) else "CREATE", JOURNAL, _ARCHIVER_GROUP, "$")
    client("XTRIM", JOURNAL, "MAXLEN", 0)


def _memory(client: Client, size: int) -> Iterator[Row]:
    """The journal is trimmed after each step, which tells its entries from what stays."""

    def used_bytes() -> int:
        time.sleep(_SETTLING_SECONDS)
        return int(client.info()["used_memory"])

    empty = used_bytes()
    open_accounts(client, size)
    _trim(client)
    opened = used_bytes()
    repeat(client, size, _call("TRANSFER", size))
    full = used_bytes()
    _trim(client)
    trimmed = used_bytes()
    ids_bytes = sum(client("MEMORY", "USAGE", key, "SAMPLES", 0) for key in client("KEYS", _BUCKETS))
    yield "Bytes for an entry", f"{(full - trimmed) / size:.0f}"
    yield "Bytes for a remembered UUIDv7", f"{ids_bytes / size:.0f}"
    yield "Bytes for an account, new / after two entries", f"{(opened - empty) / size:.0f} / {(trimmed - empty - ids_bytes) / size:.0f}"


def _log_bytes(port: int, client: Client) -> Row:
    """Sends single commands, because the calls of a script need less log."""
    ledger = BuiltIn(port, SIZE_MIN, load_generator("transfer-load"))
    before = int(client.info()["wal_written_bytes"])
    run = ledger.run(_LOG_DEPTH, seconds=1)
    written = int(client.info()["wal_written_bytes"]) - before
    ledger.verify()
    return "Bytes of log for a transfer", f"{written / run.transfers_count:.0f}"


def _expiring_holds(port: int, client: Client, size: int, lead_ms: int) -> Row:
    open_accounts(client, SIZE_MIN)
    due_ms = int(1000 * time.time()) + lead_ms
    repeat(client, size, _call("HOLD", SIZE_MIN, "'PX'", f"math.max(1, {due_ms} - now)"))
    return "All holds expire at once", _pauses(port, client, due_ms, lambda: entries_count(client) == SIZE_MIN + 2 * size)


def _forgotten_ids(port: int, client: Client) -> Row:
    """The ids so far share a bucket, because a week's memory has one for each day. Its age counts from its last id."""
    if len(client("KEYS", _BUCKETS)) != 1:
        raise RuntimeError("the ids are not in one bucket")
    repeat(client, 1, _call("TRANSFER", 2))
    due_ms = int(1000 * (time.time() + _ID_SECONDS))
    client("CONFIG", "SET", "holdfast-ledger-id-seconds", _ID_SECONDS)
    return "A bucket of all ids goes", _pauses(port, client, due_ms, lambda: not client("KEYS", _BUCKETS))


def _pauses(port: int, client: Client, due_ms: int, is_done: Callable[[], bool]) -> str:
    """Watches the server from just before some work is due, until it is done."""
    rest_seconds = due_ms / 1000 - time.time() - _SETTLING_SECONDS
    if rest_seconds < 0:
        raise RuntimeError("the load has not ended before its work fell due; is the machine busy?")
    time.sleep(rest_seconds)
    with Probe("127.0.0.1", port, _PROBES_PER_SECOND) as probe:
        client("CONFIG", "RESETSTAT")
        began = time.monotonic()
        wait_for(is_done, "the end of the work")
        seconds = time.time() - due_ms / 1000
        time.sleep(_SETTLING_SECONDS)
        turn_ms = int(client.info()["longest_turn_usec"]) / 1000
    write_ms = probe.between(began, time.monotonic()).longest
    return f"Longest pause {turn_ms:.1f} ms, slowest write {write_ms:.1f} ms, done after {seconds:.1f} s"
