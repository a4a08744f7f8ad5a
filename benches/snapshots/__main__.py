"""Snapshots beside a load, and how long a start takes: Holdfast and redis-server in turn.

    python3 benches/snapshots                    all rows, 10 M keys, three rounds: about half an hour
    python3 benches/snapshots --only strings     rows whose name contains this (strings, collections, overwritten, start)
    python3 benches/snapshots --keys 1000000 --rounds 1 --alone

Exit status 0 if each limit is met, 1 if not, 2 if a server is missing.
"""

import argparse
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))

from servers import Server, flavour_of, target_directory  # noqa: E402
from servers.generators import load_generator  # noqa: E402

# Commands a second: 30 % of what redis-server answers to 50 clients without pipelining.
_RATE = 15_000
# What the load is, and by how much memory may grow during a snapshot.
_LOADS = {
    "strings": ((), 1.10),
    "collections": (("--target", "collections", "--keys", 1_000_000), 1.10),
    "overwritten": (("--writes", 100, "--rate", 0, "--pipeline", 16), 1.25),
}


class Pace:
    """The load generator (benches/pace.rs)."""

    def __init__(self, keys):
        self.program = load_generator("pace")
        self.keys = keys

    def run(self, server, *options):
        """Runs it; returns the figures of each part by name."""
        keys = () if "--keys" in options else ("--keys", self.keys)
        command = [str(word) for word in (self.program, "--port", server.port, *keys, *options)]
        text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
        lines = [dict(re.findall(r"(\w+)=([\w.]+)", line)) for line in text.splitlines()]
        return {line["part"]: {name: float(value) for name, value in line.items() if name != "part"} for line in lines}


class Memory:
    """The most memory that a server has resident between `with` and its end, as a ratio to that at the beginning."""

    def __init__(self, server):
        self.server = server

    def __enter__(self):
        self.first = self.most = self.server.status_kib("VmRSS")
        self.ends = threading.Event()
        self.thread = threading.Thread(target=self._watch)
        self.thread.start()
        return self

    def _watch(self):
        while not self.ends.wait(0.05):
            self.most = max(self.most, self.server.status_kib("VmRSS"))

    def __exit__(self, *_):
        self.ends.set()
        self.thread.join()
        self.growth = self.most / self.first


def _alone(flavour):
    """Options under which no snapshot is taken, and no append-only file rewritten, but when this program asks."""
    return ("--auto-aof-rewrite-percentage", "0") if flavour.name != "holdfast" else ("--holdfast-snapshot-log-bytes", "0")


def _save(server):
    """Takes a snapshot while nothing else happens; returns how many seconds that took."""
    ask = ["redis-cli", "-p", str(server.port)]
    began = time.monotonic()
    subprocess.run([*ask, "BGSAVE"], check=True, capture_output=True)
    while b"rdb_bgsave_in_progress:1" in subprocess.run([*ask, "INFO", "persistence"], check=True, capture_output=True).stdout:
        time.sleep(0.02)
    return time.monotonic() - began


def beside(flavour, pace, load):
    """One round: milliseconds of p99.9 and of the longest wait before and during, seconds of the snapshot idle and under the load, memory."""
    with Server(flavour, extra=_alone(flavour)) as server:
        pace.run(server, "--part", "fill")
        if "--target" in load:
            pace.run(server, "--part", "fill", *load)
        time.sleep(2)
        idle = _save(server)
        rate = () if "--rate" in load else ("--rate", _RATE)
        pace.run(server, "--seconds", 2, *rate, *load)
        with Memory(server) as memory:
            found = pace.run(server, "--part", "saving", "--seconds", 6, *rate, *load)
        before, during = found["steady"], found["saving"]
        return before["p999"], before["longest"], during["p999"], during["longest"], idle, found["save"]["seconds"], memory.growth


def start(flavour, pace, *, with_snapshot):
    """Seconds until a server that was killed serves all keys again."""
    mode = "volatile" if with_snapshot else "durable"
    with Server(flavour, mode, _alone(flavour)) as server:
        pace.run(server, "--part", "fill")
        # With the second one the log forgets what is in the first.
        for number in range(2 if with_snapshot else 0):
            for words in (("SET", "round", str(number)), ("SAVE",)):
                subprocess.run(["redis-cli", "-p", str(server.port), *words], check=True, capture_output=True)
        server.kill()
        server.start(wait_seconds=600)
        return server.seconds_to_serve


def _judge(name, rounds, growth_max):
    """Prints the medians of one load; returns whether our limits hold, two of which are the peer's figures."""
    peer_during = peer_idle = float("inf")
    for flavour, figures in rounds:
        p999, longest, p999_during, longest_during, idle, saving, growth = (statistics.median(column) for column in zip(*figures, strict=True))
        met = growth <= growth_max
        # At full speed there is no rate to keep: what counts is memory.
        if name != "overwritten":
            met &= p999_during <= min(1.5 * p999, peer_during) and longest_during <= max(10, 1.5 * longest)
            met &= saving <= 2 * idle and idle <= peer_idle
        peer_during, peer_idle = p999_during, idle
        print(
            f"{name:12} {flavour.name:9} p99.9 {p999:6.1f} -> {p999_during:6.1f} ms, longest {longest:6.1f} -> {longest_during:6.1f} ms, "
            f"BGSAVE {idle:5.1f} s idle, {saving:5.1f} s here, memory x {growth:.2f}",
            flush=True,
        )
    return met


def main():
    """Parses the command line and runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--ours", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--peer", default=shutil.which("redis-server") or "")
    parser.add_argument("--alone", action="store_true")
    parser.add_argument("--only", default="")
    parser.add_argument("--keys", type=int, default=10_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    binaries = [options.ours] if options.alone else [options.peer, options.ours]
    for binary in binaries:
        if not binary or not pathlib.Path(binary).exists():
            print(f"cannot run without {binary or 'redis-server'}", file=sys.stderr)
            sys.exit(2)
    flavours = [flavour_of(binary) for binary in binaries]
    pace, met = Pace(options.keys), True
    for name, (load, growth_max) in _LOADS.items():
        if options.only in name:
            rounds = [[beside(flavour, pace, load) for flavour in flavours] for _ in range(options.rounds)]
            met &= _judge(name, list(zip(flavours, zip(*rounds, strict=True), strict=True)), growth_max)
    for name, with_snapshot in (("start from a snapshot", True), ("start from the log", False)):
        if options.only in name:
            rounds = [[start(flavour, pace, with_snapshot=with_snapshot) for flavour in flavours] for _ in range(options.rounds)]
            seconds = [statistics.median(column) for column in zip(*rounds, strict=True)]
            met &= options.alone or seconds[0] >= 2 * seconds[1]
            print(f"{name:24}", ", ".join(f"{flavour.name} {took:.1f} s" for flavour, took in zip(flavours, seconds, strict=True)), flush=True)
    sys.exit(0 if met else 1)


if __name__ == "__main__":
    main()
