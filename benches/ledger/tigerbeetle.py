"""TigerBeetle on one node, under the load generator that its binary includes."""

import re
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple

from servers import temporary_directory

ACCOUNTS_COUNT = 10_000
_RUN_SECONDS_MAX = 300


class Load(NamedTuple):
    clients_count: int
    # The transfers of one request, or for Holdfast of one pipeline.
    depth: int
    # TigerBeetle's generator runs for a number of transfers, not for a time.
    transfers_count: int


LOADS = (Load(1, 1, 10_000), Load(8, 1, 10_000), Load(1, 50, 300_000), Load(8, 100, 600_000), Load(4, 8000, 3_000_000))


def transfers_per_second(binary: Path, load: Load) -> float:
    """The subcommand `benchmark` starts a node of its own, with its data in the working directory."""
    command = [str(binary.resolve()), "benchmark", f"--account-count={ACCOUNTS_COUNT}", "--query-count=1"]
    command += [f"--clients={load.clients_count}", f"--transfer-batch-count={load.depth}"]
    command.append(f"--transfer-count={load.transfers_count}")
    directory = temporary_directory("tigerbeetle")
    try:
        ran = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=_RUN_SECONDS_MAX, check=False)
    finally:
        shutil.rmtree(directory)
    rate = re.search(r"load accepted = (\d+) tx/s", ran.stdout)
    if ran.returncode != 0 or not rate:
        raise RuntimeError(f"{binary} has reported no rate, with exit status {ran.returncode}:\n{ran.stdout}{ran.stderr}")
    return float(rate[1])
