"""What a session read at a follower costs the leader, forwarded and with READONLY LINEARIZABLE.

    python3 benches/follower_reads
    python3 benches/follower_reads --pipeline 16

Three nodes run on this machine, and all keys have a TTL. The clients of one follower send GET. The cost is the CPU time of all
of a node's threads, from the scheduler's counters. The time that an idle node uses is shown, and is not subtracted.
"""

import argparse
import pathlib
import re
import statistics
import subprocess
import sys
import time
from typing import NamedTuple

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))

from servers import target_directory
from servers.generators import load_generator
from servers.group import Group, Node

_KEYS_COUNT = 10_000
_MODES = {"Forwarded": [], "`READONLY LINEARIZABLE`": ["--linearizable"]}


class Cost(NamedTuple):
    """Per command, except for the rate."""

    leader_micros: float
    follower_micros: float
    per_second: float


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to measure")
    parser.add_argument("--pace", help="binary of the load generator; by default it is built")
    parser.add_argument("--clients", type=int, default=50)
    parser.add_argument("--pipeline", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=3.0, help="for each mode in each round")
    parser.add_argument("--rounds", type=int, default=5, help="the modes alternate, and medians are printed")
    options = parser.parse_args()
    load = f"--keys {_KEYS_COUNT} --writes 0 --connections {options.clients} --pipeline {options.pipeline}"
    command = [options.pace or load_generator("pace"), *load.split(), "--seconds", str(options.seconds)]

    with Group(options.server) as cluster:
        _fill(cluster)
        rounds = [[_measure(cluster, command + mode) for mode in _MODES.values()] for _ in range(options.rounds)]
        leader = cluster.leader()
        before = _cpu_micros(leader)
        time.sleep(1)
        idle_micros = _cpu_micros(leader) - before

    costs = [Cost(*map(statistics.median, zip(*of_mode, strict=True))) for of_mode in zip(*rounds, strict=True)]
    print("| Reads | Leader, µs | Follower, µs | Reads/s |\n|---|---|---|---|")
    for name, cost in zip(_MODES, costs, strict=True):
        print(f"| {name} | {cost.leader_micros:.2f} | {cost.follower_micros:.2f} | {cost.per_second:,.0f} |")
    print(f"\nThe leader's cost is {costs[1].leader_micros / costs[0].leader_micros:.2f} of a forwarded read's.")
    print(f"An idle leader uses {idle_micros:,.0f} µs per second.")


def _fill(cluster: Group) -> None:
    with cluster.leader().redis_py() as client, client.pipeline(transaction=False) as pipeline:
        for number in range(_KEYS_COUNT):
            pipeline.set(f"key:{number:012}", "v" * 100, ex=86_400)
        pipeline.execute()


def _measure(cluster: Group, command: list[str]) -> Cost:
    nodes = cluster.leader(), cluster.followers()[0]
    before = [_cpu_micros(node) for node in nodes]
    report = subprocess.check_output([*command, "--port", str(nodes[1].port)], text=True)
    used = [_cpu_micros(node) - start for node, start in zip(nodes, before, strict=True)]
    if cluster.leader() != nodes[0]:
        sys.exit("the leader changed during a measurement")
    figures = {name: float(value) for name, value in re.findall(r"(\w+)=([\d.]+)", report)}
    count = figures["rate"] * figures["seconds"]
    return Cost(used[0] / count, used[1] / count, figures["rate"])


def _cpu_micros(node: Node) -> float:
    threads = pathlib.Path(f"/proc/{node.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads) / 1000


if __name__ == "__main__":
    main()
