"""Runs the programs in `docs/changes.md` against three nodes and PostgreSQL, and kills them and the leader under load."""

import contextlib
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from decimal import Decimal
from pathlib import Path

import psycopg
from servers import postgres, repository_root
from servers.background import in_background
from servers.pinned import install_pinned
from servers.shards import Deployment, wait_for

_PROGRAM = re.compile(r"^```python\n(# (\w+\.py)\n.*?)^```$", re.MULTILINE | re.DOTALL)
_STEPS_BETWEEN_KILLS = 15
_ACCOUNTS_WINDOW = 8
_BACKLOG_MAX = 200
_HOUR_MS = 3_600_000
# All balances add up to 0. Closing an account transfers all that it has.
_TRANSFER = """local amount = ARGV[1] == 'close' and (redis.call('HGET', KEYS[1], 'balance') or 0) or ARGV[1]
redis.call('HINCRBY', KEYS[1], 'balance', 0 - amount)
redis.call('HINCRBY', KEYS[2], 'balance', amount)
if ARGV[1] == 'close' then redis.call('DEL', KEYS[1]) end"""
_LOG_IN = """redis.call('HSET', KEYS[1], 'user', 42)
redis.call('PEXPIRE', KEYS[1], ARGV[2])
redis.call('RPUSH', KEYS[2], 'book')
redis.call('SADD', KEYS[3], ARGV[1])"""


def test_the_recipes_stay_right(files, stack, start_deployment):
    packages = install_pinned("changes", Path(__file__).parent) / "python"
    for code, name in _PROGRAM.findall((repository_root() / "docs" / "changes.md").read_text()):
        (files / name).write_text(code)
    # Not below the checkout, which PostgreSQL's user may be unable to reach.
    database_url = stack.enter_context(postgres.running(postgres.find_programs(), Path(tempfile.mkdtemp())))
    deployment = start_deployment(1)
    addresses = " ".join(node.address for node in deployment.nodes)
    environment = {"NODES": addresses, "DATABASE_URL": database_url, "PYTHONPATH": str(packages)}
    cleanup, mirror = (
        stack.enter_context(contextlib.closing(_Consumer(files / name, environment)))
        for name in ("cleanup.py", "mirror.py")
    )
    database = stack.enter_context(psycopg.connect(database_url, autocommit=True))
    _Run(deployment, database, cleanup, mirror).check()


class _Consumer:
    def __init__(self, program: Path, environment: dict[str, str]) -> None:
        self._program, self._environment = program, os.environ | environment
        self._start()

    def _start(self) -> None:
        self._process = subprocess.Popen([sys.executable, self._program], env=self._environment)

    def require_running(self) -> None:
        assert self._process.poll() is None, f"{self._program.name} has ended by itself"

    def close(self) -> None:
        self._process.kill()
        self._process.wait()

    def kill_and_restart(self) -> None:
        self.require_running()
        self.close()
        self._start()

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        self.require_running()
        self.close()
        yield
        self._start()


class _Run:
    def __init__(
        self, deployment: Deployment, database: psycopg.Connection, cleanup: _Consumer, mirror: _Consumer
    ) -> None:
        self._call, [self._group] = deployment.call_by_key, deployment.groups
        self._database, self._cleanup, self._mirror = database, cleanup, mirror
        self._steps_count = 0
        self._live_sessions: set[str] = set()
        self._no_accounts: set[str] = set()

    def check(self) -> None:
        self._await(lambda: self._of_rules("groups") == [1, 1], "the consumers' groups")
        self._await(self._is_copied, "the first copy")
        with in_background(self._load):
            for kill in (self._kill_leader, self._kill_consumers, self._kill_leader):
                self._await_progress()
                kill()
            self._await_progress()
        self._audit()
        self._call("FLUSHALL")
        self._live_sessions.clear()
        for _ in range(_STEPS_BETWEEN_KILLS):
            self._step()
        self._audit()
        self._check_odd_data()
        self._check_large_transaction()
        self._check_trimmed_entries()
        self._check_recovery()

    def _check_odd_data(self) -> None:
        large, binary = "x" * 70_000, "\xff\x00"
        no_accounts = {
            "account:lock": ("SET", binary),
            "account:queue": ("RPUSH", 1),
            "account:unfunded": ("HSET", "name", "a"),
            "account:malformed": ("HSET", "balance", "1,5"),
            f"account:{binary}": ("HSET", "balance", 1),
            f"account:{random.randbytes(9000).hex()}": ("HSET", "balance", 1),
        }
        for key, (command, *arguments) in no_accounts.items():
            self._call(command, key, *arguments)
        self._call("ONCE", "account:op", 1, "HINCRBYDECIMAL", "account:exact", "balance", f"{10**30}.000000000000000001")
        self._call("ONCE", "session:op", 1, "SET", "session:lock", binary, "PX", 1)
        for name, value in (("large", large), ("binary", binary)):
            self._call("HSET", f"account:{name}", "balance", 7, binary, value)
            self._call("EVAL", _LOG_IN, 3, f"session:{name}", f"cart:{name}", "sessions-of:42", name, _HOUR_MS)
            self._call("HSET", f"session:{name}", binary, value)
        self._call("HSET", "session:guest", "language", "en")
        self._call("RPUSH", "cart:guest", "book")
        self._call("DEL", "session:large", "session:binary", "session:guest")
        self._no_accounts = {key.removeprefix("account:") for key in no_accounts}
        self._audit()

    def _check_large_transaction(self) -> None:
        def sent_bytes() -> int:
            return sum(int(node.info()["total_net_output_bytes"]) for node in self._group.nodes)

        before = sent_bytes()
        self._call("EVAL", "for n = 1, 3000 do redis.call('SET', 'account:lock:' .. n, 1) end", 0)
        self._await(lambda: self._call("XLEN", "account-changes") == 0, "the large transaction")
        assert (sent := sent_bytes() - before) < 4_000_000, f"{sent} bytes were read for 0.6 MB of entries"
        self._call("EVAL", "for n = 1, 3000 do redis.call('DEL', 'account:lock:' .. n) end", 0)
        self._audit()

    def _check_trimmed_entries(self) -> None:
        self._call("HSET", "session:trimmed", "language", "en")
        with self._cleanup.stopped(), self._mirror.stopped():
            self._call("DEL", "session:trimmed", "account:binary")
            for stream in ("ended-sessions", "account-changes"):
                self._call("XREADGROUP", "GROUP", "workers", "worker", "STREAMS", stream, ">")
                assert self._call("XTRIM", stream, "MAXLEN", 0) == 1
        self._await(lambda: not self._has_row("binary"), "a new copy")
        self._audit()
        with self._mirror.stopped():
            self._call("DEL", "account:large")
            self._call("XTRIM", "account-changes", "MAXLEN", 0)
        self._await(lambda: not self._has_row("large"), "a new copy after the loss of an unread entry")
        self._step()
        self._audit()

    def _check_recovery(self) -> None:
        """A follower that has missed a write becomes a new cluster."""
        standby = self._group.followers()[0]
        self._await(lambda: standby.call("DEBUG", "DIGEST") == self._group.leader().call("DEBUG", "DIGEST"), "the follower")
        standby.kill()
        self._call("HSET", "account:lost", "balance", 1)
        self._await(lambda: self._has_row("lost"), "the row that will be lost")
        self._group.kill()
        standby.extra += ("--force-new-cluster",)
        standby.start()
        self._await(lambda: not self._has_row("lost"), "a copy of the recovered accounts")
        self._step()
        self._audit()

    def _has_row(self, account: str) -> bool:
        return bool(self._database.execute("SELECT 1 FROM accounts WHERE id = %s", [account]).fetchall())

    def _load(self, stopped: threading.Event) -> None:
        while not stopped.is_set():
            wait_for(lambda: self._call("XLEN", "account-changes") < _BACKLOG_MAX, "the mirror to keep up")
            self._step()

    def _step(self) -> None:
        number = self._steps_count
        # The window moves on, so that later writes do not hide a lost entry.
        accounts = [f"account:{it}" for it in random.sample(range(number, number + _ACCOUNTS_WINDOW), 2)]
        self._call("EVAL", _TRANSFER, 2, *accounts, "close" if number % 5 == 0 else random.randint(1, 99))
        fate = ("expires", "logs out", "stays")[number % 3]
        keys = (f"session:{number}", f"cart:{number}", "sessions-of:42")
        self._call("EVAL", _LOG_IN, len(keys), *keys, number, random.randint(1, 500) if fate == "expires" else _HOUR_MS)
        if fate == "logs out":
            self._call("DEL", keys[0])
        elif fate == "stays":
            self._live_sessions.add(str(number))
        self._steps_count += 1

    def _kill_leader(self) -> None:
        print(f"step {self._steps_count}: killing the leader")
        self._group.leader().kill()
        self._await_progress()
        self._group.start()

    def _kill_consumers(self) -> None:
        """The lock stops the mirror between reading entries and applying them."""
        print(f"step {self._steps_count}: killing the consumers")
        with self._database.transaction():
            self._database.execute("LOCK TABLE accounts")
            waiting = "SELECT 1 FROM pg_locks WHERE NOT granted"
            self._await(lambda: self._database.execute(waiting).fetchall(), "the mirror to wait for the table")
            self._mirror.kill_and_restart()
        self._cleanup.kill_and_restart()

    def _await_progress(self) -> None:
        goal = self._steps_count + _ACCOUNTS_WINDOW + _STEPS_BETWEEN_KILLS
        self._await(lambda: self._newest_account() >= goal, "new accounts in the table")

    def _await(self, condition: Callable[[], object], what: str) -> None:
        def probe() -> object:
            self._cleanup.require_running()
            self._mirror.require_running()
            return condition()

        wait_for(probe, what)

    def _newest_account(self) -> int:
        [(newest, total)] = self._database.execute("SELECT max(id::integer), sum(balance) FROM accounts")
        assert not total, f"the table has part of a transfer: its balances add up to {total}"
        return newest or 0

    def _is_copied(self) -> bool:
        return bool(self._call("EXISTS", "{account-changes}:copied"))

    def _of_rules(self, field: str) -> list[int]:
        return [rule[field] for rule in self._call("CHANGES", "LIST")]

    def _ids(self, prefix: str) -> set[str]:
        return {key.removeprefix(prefix) for key in self._call("KEYS", f"{prefix}*")}

    def _audit(self) -> None:
        live = self._live_sessions
        self._await(lambda: f",expires={len(live)}," in self._group.leader().info()["db0"], "the last expiry")
        self._await(lambda: self._of_rules("length") == [0, 0], "all entries to be acknowledged and trimmed")
        self._await(self._is_copied, "the copy")
        ids = self._ids("account:") - self._no_accounts
        accounts = {it: Decimal(self._call("HGET", f"account:{it}", "balance")) for it in ids}
        differences = accounts.items() ^ set(self._database.execute("SELECT id, balance FROM accounts"))
        assert not differences, f"the accounts and the table differ in {differences}"
        for found in (self._ids("session:"), self._ids("cart:"), set(self._call("SMEMBERS", "sessions-of:42"))):
            assert found == live, f"left over: {found - live}; wrongly removed: {live - found}"
        print(f"the table equals the {len(accounts)} accounts, and only the {len(live)} live sessions have data")
