"""The built-in ledger beside a Lua script on Valkey 9.1, pgledger and TigerBeetle, and what it costs in memory, log and pauses.

    git clone https://github.com/pgr0ss/pgledger ../pgledger
    python3 benches/ledger --pgledger ../pgledger                           about five minutes
    python3 benches/ledger --pgledger ../pgledger --rounds 1 --size 2000    a trial
    python3 benches/ledger --part costs history                             only Holdfast
    python3 benches/ledger --part tigerbeetle --tigerbeetle BINARY --seconds 4

The parts fast and cloud need Valkey (python3 tests/servers/references.py), PostgreSQL 15 or later with pgbench, and for the
cloud's delays Linux 6.6 and a C compiler. Prints Markdown.
Fails if the books do not match the acknowledged transfers, or a load generator was the limit.
"""

import argparse
import contextlib
import shutil
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path
from statistics import median
from typing import Any

sys.path[1:1] = [str(Path(__file__).resolve().parents[2] / it) for it in ("tests", "benches/transfers", "benches/cloud")]

import costs
import history
import pgledger
import tigerbeetle
from imitation import Delays, imitated
from resp_ledgers import BuiltIn, Scripted
from runs import CLIENTS_COUNT, Run
from servers import Server, flavour_of, target_directory, temporary_directory
from servers.generators import load_generator
from servers.references import VALKEY_9

_DEFAULT_PARTS = ("fast", "cloud", "costs", "history")
_PARTS = (*_DEFAULT_PARTS, "tigerbeetle")
_DELAYS = Delays(sync_micros=1000, round_trip_micros=0)
_HOT_ACCOUNTS_COUNT = 10
# A pipeline of pgledger's transfers can take longer than a run.
_DEPTHS = {"Holdfast": (1, 16), "Valkey": (1, 16), "pgledger": (1,)}
_NO_REWRITE = ("--auto-aof-rewrite-percentage", "0")
_WARM_UP_SECONDS = 0.3
_GENERATOR_SHARE_MAX = 0.9

# Returns the settings of a `Server` on a new volume.
Volume = Callable[[], dict[str, Any]]


def main() -> None:
    options = parse_options()
    shares = []
    if "fast" in options.part:
        shares.append(print_throughput("A fast disk", lambda: {"directory": temporary_directory("ledger")}, options))
    if "cloud" in options.part:
        with imitated(_DELAYS) as cloud:
            shares.append(print_throughput(f"Imitated syncs of {_DELAYS.write_ms_min(1):g} ms", cloud.volume, options))
    if "tigerbeetle" in options.part:
        shares.append(print_beside_tigerbeetle(options))
    if "costs" in options.part:
        print_table(f"Costs at a size of {options.size:,}", ("Figure", "Measured"), costs.measure(options.server, options.size))
    if "history" in options.part:
        rows = history.measure(options.server, Path(options.server).with_name("holdfast-doctor"), options.size, options.transfers or 5 * options.size)
        print_table(f"A long history of {options.size:,} accounts", ("Figure", "Measured"), rows)
    if max(shares, default=0) > _GENERATOR_SHARE_MAX:
        sys.exit(f"a load generator used {max(shares):.0%} of a core, so it may have been the limit")


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--pgledger", type=Path, metavar="DIRECTORY", help="a checkout of pgledger")
    parser.add_argument("--tigerbeetle", type=Path, metavar="BINARY", help="TigerBeetle's program")
    parser.add_argument("--part", nargs="+", choices=_PARTS, help="by default all; tigerbeetle only with its binary")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=1, help="of one run")
    parser.add_argument("--size", type=int, default=1_000_000, help="how many accounts, entries, ids and holds")
    parser.add_argument("--transfers", type=int, help="of the long history; by default five times the size")
    options = parser.parse_args()
    if min(options.rounds, options.seconds) < 1 or options.size < costs.SIZE_MIN:
        parser.error(f"--rounds and --seconds must be positive, and --size at least {costs.SIZE_MIN}")
    options.part = options.part or (_PARTS if options.tigerbeetle else _DEFAULT_PARTS)
    if "tigerbeetle" in options.part and not (options.tigerbeetle and shutil.which(options.tigerbeetle.resolve())):
        parser.error("--tigerbeetle must name an executable file")
    if {"fast", "cloud"} & set(options.part) and not (options.pgledger and pgledger.is_checkout(options.pgledger)):
        parser.error(f"--pgledger must name a checkout of pgledger, with {', '.join(pgledger.FILES)}")
    return options


def print_throughput(title: str, volume: Volume, options: argparse.Namespace) -> float:
    """Returns the highest share of a core that a load generator has used."""
    rows, shares = [], []
    for accounts_count in (_HOT_ACCOUNTS_COUNT, options.size):
        for depth, systems in alternate(volume, accounts_count, options).items():
            rates = {name: median(run.per_second for run in runs) for name, runs in systems.items()}
            cells = [f"{rates[name]:,.0f}" if name in rates else "" for name in _DEPTHS]
            cells += [f"{rates['Holdfast'] / rates[name]:.1f}" if name in rates else "" for name in ("Valkey", "pgledger")]
            cells.append("/".join(f"{median(run.p99_ms for run in systems[name]):.1f}" for name in ("Holdfast", "Valkey")))
            rows.append((f"{accounts_count:,}", f"{CLIENTS_COUNT}×{depth}", *cells))
            shares += [run.generator_share for runs in systems.values() for run in runs]
    columns = ("Accounts", "Load", *_DEPTHS, "Over Valkey", "Over pgledger", "p99 in ms: Holdfast/Valkey")
    print_table(f"{title}: transfers a second", columns, rows)
    return max(shares)


def alternate(volume: Volume, accounts_count: int, options: argparse.Namespace) -> dict[int, dict[str, list[Run]]]:
    """The runs of each system by their depth. All systems stay up, so that their accounts are opened only once."""
    generator = load_generator("transfer-load")
    runs: dict[int, dict[str, list[Run]]] = defaultdict(lambda: defaultdict(list))
    with contextlib.ExitStack() as stack:

        def start(binary: str, *extra: str) -> int:
            return int(stack.enter_context(Server(flavour_of(binary), extra=extra, owned=True, **volume())).port)

        ours = BuiltIn(start(options.server), accounts_count, generator)
        valkey = Scripted(start(VALKEY_9.binary(), *_NO_REWRITE), accounts_count, generator)
        postgres = stack.enter_context(pgledger.started(options.pgledger, accounts_count, **volume()))
        systems: dict[str, BuiltIn | Scripted | pgledger.Pgledger] = {"Holdfast": ours, "Valkey": valkey, "pgledger": postgres}
        for ledger in (ours, valkey):
            ledger.run(1, _WARM_UP_SECONDS)
        for _ in range(options.rounds):
            for name, system in systems.items():
                for depth in _DEPTHS[name]:
                    runs[depth][name].append(run := system.run(depth, options.seconds))
                    print(f"{accounts_count:,} accounts, depth {depth}, {name}: {run.per_second:,.0f}/s", file=sys.stderr)
        for system in systems.values():
            system.verify()
    return runs


def print_beside_tigerbeetle(options: argparse.Namespace) -> float:
    """Each run has a new node. Returns the highest share of a core that Holdfast's load generator has used."""
    generator = load_generator("transfer-load")

    def run_holdfast(load: tigerbeetle.Load) -> Run:
        with Server(flavour_of(options.server)) as server:
            ledger = BuiltIn(server.port, tigerbeetle.ACCOUNTS_COUNT, generator)
            run = ledger.run(load.depth, options.seconds, load.clients_count)
            ledger.verify()
            return run

    rows, shares = [], []
    for load in tigerbeetle.LOADS:
        name = f"{load.clients_count}×{load.depth}"
        ours, theirs = [], []
        for _ in range(options.rounds):
            run = run_holdfast(load)
            ours.append(run.per_second)
            shares.append(run.generator_share)
            theirs.append(tigerbeetle.transfers_per_second(options.tigerbeetle, load))
            print(f"{name}: Holdfast {ours[-1]:,.0f}/s, TigerBeetle {theirs[-1]:,.0f}/s", file=sys.stderr)
        rows.append((name, f"{median(ours):,.0f}", f"{median(theirs):,.0f}", f"{median(ours) / median(theirs):.2f}"))
    title = f"Beside TigerBeetle, with {tigerbeetle.ACCOUNTS_COUNT:,} accounts: transfers a second"
    print_table(title, ("Load", "Holdfast", "TigerBeetle", "Over TigerBeetle"), rows)
    return max(shares)


def print_table(title: str, columns: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> None:
    print(f"\n### {title}\n\n| {' | '.join(columns)} |\n{'|---' * len(columns)}|", flush=True)
    for row in rows:
        print(f"| {' | '.join(row)} |", flush=True)


if __name__ == "__main__":
    main()
