"""A recovery drill: a ledger under load, a mistake or a loss, and then the commands of the manual.

    python3 tests/drill [--server PATH] [--seed N] [--runs N]

Each seed picks the disaster, the number of shards, the transfers and the pauses. Ten seeds in a row have every disaster.
Two of them run the manual's recipes on three shards, with the pinned redis-py, and the last two follow runbooks with mistakes.
"""

import argparse
import pathlib
import random
import sys

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from disasters import DISASTERS, Drill
from failover import packages
from ledger import Ledger
from mistakes import MISTAKES
from servers import doctor_program, target_directory
from servers.shards import Deployment
from three_shards import SHARDS_DISASTERS, ShardsDrill

ALL_DISASTERS = [*DISASTERS, *SHARDS_DISASTERS, *MISTAKES]


def run(binary, doctor, seed):
    chance, disaster = random.Random(seed), ALL_DISASTERS[seed % len(ALL_DISASTERS)]
    if disaster in SHARDS_DISASTERS:
        print(f"seed {seed}: {disaster.__name__} with the recipes on 3 shards: ", end="", flush=True)
        with Deployment(binary, 3, options=("--holdfast-election-timeout-ms", "3000")) as deployment:
            print(disaster(ShardsDrill(deployment, doctor, chance)))
        return
    shards_count = 2 if disaster is Drill.lost_shard else 1 if disaster in MISTAKES else chance.choice([1, 2])
    print(f"seed {seed}: {disaster.__name__} with {shards_count} shards: ", end="", flush=True)
    with Deployment(binary, shards_count) as deployment:
        if shards_count > 1:
            deployment.add(deployment.groups[1:])
        with Ledger(deployment, seed) as ledger, Drill(deployment, ledger, doctor, chance) as drill:
            drill.pass_time()
            print(disaster(drill))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to test")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--runs", type=int, default=len(ALL_DISASTERS))
    options = parser.parse_args()
    sys.path.insert(0, str(packages.install().resolve() / "python"))
    for seed in range(options.seed, options.seed + options.runs):
        run(options.server, doctor_program(), seed)
