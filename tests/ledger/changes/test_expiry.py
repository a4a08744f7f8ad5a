"""Each session has exactly one `expired` entry, with its last value, although its slot moves and leaders are killed.

A round opens sessions in one slot, which expire one after another, and moves that slot to the other of two shards.
"""

import contextlib
import random
import time

import pytest
from servers.changes import entries_by_key
from servers.resp3 import Client, ReplyError
from servers.shards import WAIT_SECONDS_MAX, Deployment, Group, slot_of_tag, spread_tags, wait_for

_TAGS = spread_tags(4)
_SESSIONS_PER_ROUND = 250
_ROUNDS_PER_KILL = 5
_KILL_DELAY_SECONDS_MAX = 0.05
_READS_PER_POLL = 50
_MUTANT_RUNS_MAX = 10
_RECORD_TTL_MS = 3_600_000
# The TTLs go from 1 ms to 3 s, and are densest at the start, when the move is most likely to freeze the slot.
_OPEN = """for number, key in ipairs(KEYS) do
  redis.call('HSET', key, 'name', key)
  redis.call('PEXPIRE', key, math.ceil(number * number / 20))
end"""


@pytest.mark.parametrize("sessions_count", [2500, pytest.param(100_000, marks=pytest.mark.long)])
def test_each_session_expires_once(server, sessions_count):
    wrong = findings(server, sessions_count)
    assert not wrong, "\n".join(wrong[:10])


@pytest.mark.alone
@pytest.mark.long
@pytest.mark.online
def test_expiry_in_a_frozen_range_is_caught(mutant_server, monkeypatch):
    monkeypatch.setenv("HOLDFAST_MUTANT", "expiry-in-frozen-range")
    assert any(findings(mutant_server, 10_000) for _ in range(_MUTANT_RUNS_MAX))


def findings(server: str, sessions_count: int) -> list[str]:
    """One line for each session whose entries are wrong."""
    with Deployment(server, 2) as deployment:
        run = _Run(deployment)
        while len(run.sessions) < sessions_count:
            run.round()
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while run.kills_count < 2 or not run.moved_count:
            assert time.monotonic() < deadline, "too few leaders were killed, or no session outlived its move"
            run.round()
        return run.audit()


class _Run:
    def __init__(self, deployment: Deployment) -> None:
        self._deployment = deployment
        self.sessions: list[str] = []
        self._rounds_count = self.kills_count = self.moved_count = 0
        deployment.set_mode("strict")
        deployment.shard(
            "EACH", "CHANGES", "CREATE", "ended", "PREFIX", "session:", "OPS", "del,expired", "VALUES", "OLD"
        )
        self._shard_ids = dict(zip(deployment.groups, [1, *deployment.add(deployment.groups[1:])], strict=True))

    def round(self) -> None:
        self._rounds_count += 1
        deployment, number, tag = self._deployment, self._rounds_count, random.choice(_TAGS)
        keys = [f"session:{{{tag}}}{number}:{index}" for index in range(_SESSIONS_PER_ROUND)]
        deployment.call_by_key("ONCE", f"{{{tag}}}{number}", _RECORD_TTL_MS, "EVAL", _OPEN, len(keys), *keys)
        self.sessions += keys
        slot = slot_of_tag(tag)
        source = self._owner(slot)
        [target] = (group for group in deployment.groups if group is not source)
        deployment.shard("MOVE", slot, slot, self._shard_ids[target])
        if number % _ROUNDS_PER_KILL == 0:
            self._kill_leader((source, target)[self.kills_count % 2])
        # The other rounds leave the sessions to active expiry.
        if number % 2 == 1:
            self._read_during_move(source, keys)
        wait_for(self._is_stable, "the end of the move")
        if self._owner(slot) is target:
            self.moved_count += deployment.call_by_key("EXISTS", *keys)

    def _owner(self, slot: int) -> Group:
        """The records of ONCE keep the slot from being empty."""
        groups, count = self._deployment.groups, ("CLUSTER", "COUNTKEYSINSLOT", slot)
        [owner] = wait_for(lambda: [it for it in groups if it.leader().call(*count)], f"the owner of slot {slot}")
        return owner

    def _kill_leader(self, group: Group) -> None:
        time.sleep(random.uniform(0, _KILL_DELAY_SECONDS_MAX))
        group.leader().kill()
        group.start()
        self.kills_count += 1

    def _read_during_move(self, source: Group, keys: list[str]) -> None:
        """Ends at the first error, which is usually MOVED."""
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        with contextlib.suppress(OSError, ReplyError), Client(source.leader().port) as client:
            while time.monotonic() < deadline:
                for _ in range(_READS_PER_POLL):
                    client("EXISTS", *keys)
                if self._is_stable():
                    return

    def _is_stable(self) -> bool:
        return self._deployment.shard("STATUS")["state"] == "stable"

    def audit(self) -> list[str]:
        groups = self._deployment.groups
        # DBSIZE counts expired keys until they are removed. Only the streams and the records of ONCE stay.
        lasting_count = len(groups) + self._rounds_count
        wait_for(lambda: sum(it.leader().call("DBSIZE") for it in groups) == lasting_count, "the last expiry")
        entries = entries_by_key("ended", ([("127.0.0.1", node.port) for node in it.nodes] for it in groups))
        wrong = [f"{key} was never opened" for key in entries.keys() - self.sessions]
        for key in self.sessions:
            found = entries.get(key, [])
            if [(entry["op"], entry.get("old:name")) for entry in found] != [("expired", key)]:
                wrong.append(f"{key} has the entries {found}")
        print(
            f"{len(self.sessions):,} sessions expired during {self._rounds_count} moves and {self.kills_count} leader "
            f"kills, at least {self.moved_count:,} of them after a move; {len(wrong):,} have wrong entries"
        )
        return wrong
