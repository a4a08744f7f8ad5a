"""Durable transfers per second with 50 clients: Holdfast beside Valkey 9.1 with `appendfsync always`, and PostgreSQL.

    python3 benches/transfers                                              about five minutes
    python3 benches/transfers --rounds 1 --seconds 1 --accounts 1000       a trial

Every transfer checks for an overdraft, changes two balances and adds a journal entry. Each round starts each server
afresh, one at a time, and afterwards verifies the sum and the journal's length. A second table has the cost of ATOMIC.

Needs Valkey (python3 tests/servers/references.py), and PostgreSQL 14 or later with pgbench. Prints Markdown.
Exit status: 0 measured, 1 a check failed or a load generator was the bottleneck.
"""

import argparse
import collections
import pathlib
import subprocess
import sys
from collections.abc import Iterator
from statistics import median

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))

import postgres_bank
import resp_bank
from resp_bank import RespBank
from runs import CLIENTS_COUNT, Run
from servers import Server, flavour_of, target_directory
from servers.generators import load_generator
from servers.postgres import find_programs
from servers.references import VALKEY_9

_HOT_ACCOUNTS_COUNT = 10
_DEPTHS = (1, 16)
_SYSTEMS = ("Holdfast", "Valkey, WATCH", "Valkey, Lua", "PostgreSQL")
# The other servers write no snapshot or checkpoint during a run either.
_NO_REWRITE = ("--auto-aof-rewrite-percentage", "0")
_GENERATOR_SHARE_MAX = 0.9


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--generator", help="the program transfer-load; by default it is built")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="of one run")
    parser.add_argument("--accounts", type=int, default=1_000_000, help="in the rows with many accounts")
    options = parser.parse_args()
    options.valkey, options.postgres = VALKEY_9.binary(), find_programs()
    options.generator = options.generator or load_generator("transfer-load")
    for program in (options.valkey, options.postgres / "postgres"):
        print(subprocess.check_output([program, "--version"], text=True).strip(), file=sys.stderr)

    highest_share = print_throughput(options)
    print()
    print_cost_of_atomic(options)
    if highest_share > _GENERATOR_SHARE_MAX:
        print(f"a load generator used {highest_share:.0%} of a core, so it may have been the limit", file=sys.stderr)
        return 1
    return 0


def print_throughput(options: argparse.Namespace) -> float:
    """Returns the highest share of a core that a load generator has used."""
    runs: dict[tuple[int, int], dict[str, list[Run]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    for accounts_count in (_HOT_ACCOUNTS_COUNT, options.accounts):
        for _ in range(options.rounds):
            for system, depth, run in one_round(options, accounts_count):
                print(f"{accounts_count:,} accounts, depth {depth}, {system}: {run.per_second:,.0f}/s", file=sys.stderr)
                runs[accounts_count, depth][system].append(run)
    print_head("Accounts", "Clients x depth", *_SYSTEMS, "Ratio to the best other", "Load generator, at most")
    shares = []
    for (accounts_count, depth), systems in runs.items():
        ours, *others = (median(run.per_second for run in systems[system]) for system in _SYSTEMS)
        shares.append(max(run.generator_share for it in systems.values() for run in it))
        rates = (f"{rate:,.0f}" for rate in (ours, *others))
        ratio, share = f"{ours / max(others):.2f}", f"{100 * shares[-1]:.0f} % of a core"
        print_row(f"{accounts_count:,}", f"{CLIENTS_COUNT}x{depth}", *rates, ratio, share)
    return max(shares)


def one_round(options: argparse.Namespace, accounts_count: int) -> Iterator[tuple[str, int, Run]]:
    for binary, extra, methods in (
        (options.server, (), {"Holdfast": resp_bank.ASSERT}),
        (options.valkey, _NO_REWRITE, {"Valkey, WATCH": resp_bank.WATCH, "Valkey, Lua": resp_bank.LUA}),
    ):
        with Server(flavour_of(binary), extra=extra) as server:
            bank = RespBank(server, options.generator, resp_bank.STRINGS, accounts_count)
            for system, method in methods.items():
                for depth in _DEPTHS:
                    yield system, depth, bank.run(method, depth, options.seconds)
            bank.verify()
    with postgres_bank.started(options.postgres, accounts_count) as postgres:
        for depth in _DEPTHS:
            yield "PostgreSQL", depth, postgres.run(depth, options.seconds)
        postgres.verify()


def print_cost_of_atomic(options: argparse.Namespace) -> None:
    """The CPU time of the command thread for one pipelined transfer."""
    print_head(f"{options.accounts:,} accounts in", "µs without ATOMIC", "µs with ATOMIC", "Ratio")
    for name, layout in (("A hash", resp_bank.HASH), ("A sorted set", resp_bank.SORTED_SET)):
        micros: dict[resp_bank.Method, list[float]] = {it: [] for it in resp_bank.without_and_with_atomic(layout)}
        with Server(flavour_of(options.server)) as server:
            bank = RespBank(server, options.generator, layout, options.accounts)
            for _ in range(options.rounds):
                for method, costs in micros.items():
                    before = thread_micros(server)
                    run = bank.run(method, _DEPTHS[-1], options.seconds / 2)
                    costs.append((thread_micros(server) - before) / run.transfers_count)
            bank.verify()
        plain, atomic = map(median, micros.values())
        print_row(name, f"{plain:.2f}", f"{atomic:.2f}", f"{atomic / plain:.2f}")


def thread_micros(server: Server) -> float:
    return int((server.command_thread() / "schedstat").read_text().split()[0]) / 1000


def print_head(*titles: str) -> None:
    print_row(*titles)
    print("|---" * len(titles) + "|")


def print_row(*cells: str) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    sys.exit(main())
