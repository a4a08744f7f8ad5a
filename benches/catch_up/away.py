"""A follower misses minutes of writes at full speed, and catches up while they go on. Caller: `__main__.py`."""

import pathlib
import re
import time

import load
from progress import outcome, seconds_to_catch_up

SETTINGS = ()
_RISE_MIB_MAX = 64
_SECTIONS = ("stats", "raft", "persistence")


def measure(cluster, options):
    """Prints the figures; returns each limit, and whether it is met."""
    leader, follower = cluster.leader(), cluster.follower()
    leave, come_back = {"kill": (cluster.kill, cluster.start), "pause": (cluster.pause, cluster.resume)}[options.away_by]
    load.fill_keys(options, cluster.ports[leader])
    term = cluster.client(leader).info("raft")["raft_term"]
    with load.running(options, cluster.ports[leader], "--writes", 100) as writing:
        with Span("all three", cluster, leader) as usual:
            time.sleep(options.usual_seconds)
        leave(follower)
        with Span("one away", cluster, leader) as away:
            time.sleep(options.away_seconds)
        come_back(follower)
        with Span("catching up", cluster, leader) as back:
            took = seconds_to_catch_up(cluster, leader, follower, options.catch_up_seconds)
        is_undisturbed = writing.poll() is None and cluster.client(leader).info("raft")["raft_term"] == term
    rise = max(away.most_mib, back.most_mib) - usual.last_mib
    print(f"  {outcome(cluster, follower, took)}; the leader's memory rose by {rise:.0f} MiB at most")
    return {
        f"caught up within {options.catch_up_seconds:.0f} s": took is not None and took <= options.catch_up_seconds,
        f"the leader's memory rises by {_RISE_MIB_MAX} MiB at most": rise <= _RISE_MIB_MAX,
        "no error and no election": is_undisturbed,
    }


class Span:
    """What the leader does between `with` and its end, and how much memory it has resident."""

    def __init__(self, name, cluster, leader):
        self.name = name
        self._client = cluster.client(leader)
        self._process = pathlib.Path(f"/proc/{cluster.processes[leader].pid}")

    def __enter__(self):
        # The kernel forgets its high-water mark, which misses no peak as looking from time to time would.
        (self._process / "clear_refs").write_text("5")
        self._began, self._first = time.monotonic(), self._client.info(*_SECTIONS)
        return self

    def __exit__(self, *_):
        seconds, last = time.monotonic() - self._began, self._client.info(*_SECTIONS)
        status = (self._process / "status").read_text()
        self.most_mib, self.last_mib = (int(re.search(rf"{name}:\s*(\d+)", status)[1]) / 1024 for name in ("VmHWM", "VmRSS"))
        commands, written, saves = (last[name] - self._first[name] for name in ("total_commands_processed", "wal_written_bytes", "rdb_saves"))
        print(
            f"  {self.name:12}{seconds:4.0f} s: {commands / seconds:,.0f} writes/s, {written >> 20:,} MiB of log, {saves} snapshots; "
            f"resident {self.most_mib:.0f} MiB at most, {self.last_mib:.0f} at the end",
            flush=True,
        )
