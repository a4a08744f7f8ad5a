"""The speed and the memory of a journal archive in a directory, for transfers with UUIDs. Prints Markdown.

    python3 benches/journal                       about a minute
    python3 benches/journal --entries 20000       a trial

The doctor is the one beside the server, unless HOLDFAST_DOCTOR names another.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "tests"))

from servers import Server, flavour_of, target_directory
from servers.resp3 import Client

_KEY = "{bank}journal"
_BATCH = 10_000
# 100 transfers a second, between 100,000 accounts.
_FILL = """
math.randomseed(ARGV[1] + 1)
local function hex() return math.random(0, 0xffff) end
local function account() return '{bank}account:' .. math.random(100000) end
for number = ARGV[1] + 1, ARGV[2] + 0 do
  local id = string.format('%04x%04x-%04x-%04x-%04x-%04x%04x%04x', hex(), hex(), hex(), hex(), hex(), hex(), hex(), hex())
  redis.call('XADD', KEYS[1], string.format('%d-0', 1.7e12 + 10 * number),
             'id', id, 'from', account(), 'to', account(), 'amount', math.random(100000))
end
"""


def measure(count: int, *command: str | Path) -> str:
    """The entries per second and the peak resident memory of one command."""
    began = time.perf_counter()
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        sys.exit(f"{command} has failed")
    return f"{count / (time.perf_counter() - began):,.0f}/s in {usage.ru_maxrss * 1024 / 1e6:.0f} MB"


def row(binary: Path, doctor: Path, count: int) -> str:
    # Without snapshots, whose cost depends on when they happen to start.
    options = ("--save", "", "--holdfast-snapshot-log-bytes", "0")
    with Server(flavour_of(binary), extra=options) as server, Client(server.port) as client:
        for first in range(0, count, _BATCH):
            client("EVAL", _FILL, 1, _KEY, first, min(count, first + _BATCH))
        path, url = server.directory / "journal", f"redis://127.0.0.1:{server.port}"
        results = [
            measure(count, doctor, "journal", "archive", url, "--to", path, "--pattern", _KEY),
            measure(count, doctor, "journal", "read", path, _KEY),
            measure(count, doctor, "check", path),
        ]
        if client("XLEN", _KEY) or f"entries: {count})" not in subprocess.check_output([doctor, "check", path], text=True):
            sys.exit("not every entry was archived")
        size = sum(file.stat().st_size for file in path.rglob("*.zst"))
    return f"| {count:,} | {' | '.join(results)} | {size / count:.0f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", type=Path, default=target_directory() / "release" / "holdfast")
    parser.add_argument("--entries", type=int, nargs="+", default=[300_000, 3_000_000], help="the streams' lengths")
    options = parser.parse_args()
    if min(options.entries) < 1:
        parser.error("--entries must be positive")
    doctor = Path(os.environ.get("HOLDFAST_DOCTOR") or options.server.with_name("holdfast-doctor"))
    print("| Entries | `journal archive` | `journal read` | `check` | Bytes per entry |\n|---|---|---|---|---|")
    for count in options.entries:
        print(row(options.server, doctor, count), flush=True)


if __name__ == "__main__":
    main()
