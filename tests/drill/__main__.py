"""A recovery drill: a ledger under load, a mistake or a loss, and then the commands of the manual.

    python3 tests/drill [--server PATH] [--seed N] [--runs N]

Each seed picks the disaster, the number of shards, the transfers and the pauses. Six seeds in a row have every disaster.
"""

import argparse
import pathlib
import random
import sys

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[1]))

from disasters import DISASTERS, Drill
from ledger import Ledger
from servers import doctor_program, target_directory
from servers.shards import Deployment


def run(binary, doctor, seed):
    chance, disaster = random.Random(seed), DISASTERS[seed % len(DISASTERS)]
    shards_count = 2 if disaster is Drill.lost_shard else chance.choice([1, 2])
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
    parser.add_argument("--runs", type=int, default=len(DISASTERS))
    options = parser.parse_args()
    for seed in range(options.seed, options.seed + options.runs):
        run(options.server, doctor_program(), seed)
