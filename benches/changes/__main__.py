"""The costs of a change stream on one node, for SETs of 16-byte keys and 32-byte values. Prints Markdown.

    python3 benches/changes                                    under a minute
    python3 benches/changes --entries 5000 --samples 50        a trial

A client cannot see the commit itself, so the delay counts from the writer's reply, which the commit releases.
"""

import argparse
import contextlib
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median, quantiles

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "tests"))

from servers import Server, flavour_of, target_directory
from servers.resp3 import Client
from servers.shards import wait_for
from servers.wire import Wire, encode

_DEPTH = 1000
_ROUNDS_COUNT = 5
_VALUE = b"x" * 32
# The values differ, because a stream stores a repeated one in a single byte.
_PIPELINE = b"".join(encode("SET", f"key:{number:012}", f"value:{number:026}") for number in range(_DEPTH))
_READ = ("XREADGROUP", "GROUP", "group", "consumer")


class Bench:
    """A server that has all keys already, so that only the stream grows."""

    def __init__(self, server: Server, client: Client, writer: Wire) -> None:
        self.server, self.client, self.writer = server, client, writer
        self.write(_DEPTH)

    def capture(self, values: str) -> None:
        wait_for(lambda: self.client("CHANGES", "CREATE", "changes", "PREFIX", "key:", "VALUES", values), "the rule")
        self.client("XGROUP", "CREATE", "changes", "group", 0)

    def write(self, count: int) -> None:
        for _ in range(count // _DEPTH):
            self.writer.run(_PIPELINE, _DEPTH)

    def write_cost_us(self, count: int) -> float:
        """The CPU time of the command thread for one SET."""
        schedstat = self.server.command_thread() / "schedstat"
        before_ns = int(schedstat.read_text().split()[0])
        self.write(count)
        return (int(schedstat.read_text().split()[0]) - before_ns) / 1000 / count

    def require_length(self, count: int) -> None:
        if (length := self.client("XLEN", "changes")) != count:
            sys.exit(f"{count} writes gave {length} entries")


@contextlib.contextmanager
def started(binary: str) -> Iterator[Bench]:
    # Without snapshots, whose cost depends on when they happen to start.
    with (
        Server(flavour_of(binary), extra=("--save", "", "--holdfast-snapshot-log-bytes", "0")) as server,
        Client(server.port) as client,
        contextlib.closing(Wire(server.port)) as writer,
    ):
        yield Bench(server, client, writer)


def delays(binary: str, samples_count: int) -> Iterator[tuple[str, str]]:
    with started(binary) as bench, contextlib.closing(Wire(bench.server.port)) as consumer:
        bench.capture("NEW")
        samples = [delay_sample(bench, consumer) for _ in range(samples_count)]
    for start, seconds in zip(("sending a SET", "its reply"), zip(*samples, strict=True), strict=True):
        middle, high = median(seconds), quantiles(seconds, n=100, method="inclusive")[-1]
        yield f"From {start} to a blocked XREADGROUP, median / p99", f"{middle * 1000:.2f} / {high * 1000:.2f} ms"


def delay_sample(bench: Bench, consumer: Wire) -> tuple[float, float]:
    consumer.link.sendall(encode(*_READ, "BLOCK", 0, "STREAMS", "changes", ">"))
    wait_for(lambda: "\nblocked_clients:1\r" in bench.client("INFO", "clients"), "the consumer to block")
    sent = time.perf_counter()
    bench.writer.command("SET", f"key:{0:012}", _VALUE)
    replied = time.perf_counter()
    consumer.line()
    received = time.perf_counter()
    while consumer.line() != _VALUE:
        pass
    return received - sent, received - replied


def memory(binary: str, count: int) -> Iterator[tuple[str, str]]:
    for values in ("NONE", "NEW", "BOTH"):
        with started(binary) as bench:
            bench.capture(values)
            bench.write(count)
            bench.require_length(count)
            size = bench.client("MEMORY", "USAGE", "changes", "SAMPLES", 0)
            yield f"Memory per entry, `VALUES {values}`", f"{size / count:.0f} bytes"


def write_costs(binary: str, backlog_count: int) -> Iterator[tuple[str, str]]:
    """Three servers take turns, so that a change in the machine's speed affects all."""
    count = backlog_count // _ROUNDS_COUNT
    with started(binary) as plain, started(binary) as drained, started(binary) as stalled:
        drained.capture("NEW")
        stalled.capture("NEW")
        stalled.write(backlog_count)
        # A script keeps the entries from being sent here.
        deliver = "return #redis.call(unpack(ARGV))"
        for _ in range(count // _DEPTH):
            stalled.client("EVAL", deliver, 0, *_READ, "COUNT", _DEPTH, "STREAMS", "changes", ">")
        rounds = []
        for _ in range(_ROUNDS_COUNT):
            rounds.append([bench.write_cost_us(count) for bench in (plain, drained, stalled)])
            drained.client("XTRIM", "changes", "MAXLEN", 0)
        stalled.require_length(2 * backlog_count)
    names = ("without a rule", "into an emptied stream", f"behind a stalled group with {backlog_count:,} entries")
    for name, costs in zip(names, zip(*rounds, strict=True), strict=True):
        yield f"CPU time of a pipelined SET, {name}", f"{median(costs):.2f} µs"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--entries", type=int, default=1_000_000, help="of the stalled group; a fifth are pending")
    parser.add_argument("--samples", type=int, default=2000, help="of the delay")
    options = parser.parse_args()
    if options.entries <= 0 or options.entries % (_DEPTH * _ROUNDS_COUNT) or options.samples < 2:
        parser.error(f"--entries must be a positive multiple of {_DEPTH * _ROUNDS_COUNT}, and --samples at least 2")
    print("| Measure | Result |\n|---|---|")
    for measure, size in ((delays, options.samples), (memory, options.entries // 5), (write_costs, options.entries)):
        for name, result in measure(options.server, size):
            print(f"| {name} | {result} |", flush=True)


if __name__ == "__main__":
    main()
