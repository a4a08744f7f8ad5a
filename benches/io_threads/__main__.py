"""The command thread's cost of an unpipelined GET and SET with and without I/O threads, beside Valkey 9.1's main thread.

    python3 benches/io_threads                    Valkey is found as tests/servers/references.py describes
    python3 benches/io_threads --alone --threads 1 2 4 8

Both servers sync every write. The CPU time of that one thread bounds the throughput on a machine with enough cores, so its
inverse is printed as a prediction. With fewer cores than threads, batches differ from those on such a machine.
"""

import argparse
import pathlib
import statistics
import sys

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))

import thread_cost
from servers import Server, flavour_of, target_directory
from servers.references import VALKEY_9


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to measure")
    parser.add_argument("--alone", action="store_true", help="measure without Valkey")
    parser.add_argument("--threads", type=int, nargs="+", default=[1, 4], help="values of io-threads")
    parser.add_argument("--clients", type=int, default=200)
    parser.add_argument("--requests", type=int, default=200_000, help="for each command in each round")
    parser.add_argument("--rounds", type=int, default=3, help="the servers alternate, and medians are printed")
    options = parser.parse_args()
    flavours = [flavour_of(options.server), *([] if options.alone else [flavour_of(VALKEY_9.binary())])]

    costs: dict[tuple[str, int, str], list[thread_cost.Cost]] = {}
    for _ in range(options.rounds):
        for threads in options.threads:
            for flavour in flavours:
                with Server(flavour, extra=("--io-threads", str(threads))) as server:
                    # SET comes first, so that GET finds its keys.
                    for command in ("SET", "GET"):
                        cost = thread_cost.measure(server, command, options.clients, options.requests)
                        costs.setdefault((command, threads, flavour.name), []).append(cost)

    print(
        "| Command | `io-threads` | Server | Command thread, µs | Its sleeps | All threads, µs | Measured/s | Predicted/s |"
    )
    print("|---|---|---|---|---|---|---|---|")
    for (command, threads, name), rounds in sorted(costs.items()):
        cost = thread_cost.Cost(*map(statistics.median, zip(*rounds, strict=True)))
        print(
            f"| {command} | {threads} | {name} | {cost.thread_micros:.2f} | {cost.sleeps:.3f} | {cost.process_micros:.1f} "
            f"| {cost.per_second:,.0f} | {1e6 / cost.thread_micros:,.0f} |"
        )


if __name__ == "__main__":
    main()
