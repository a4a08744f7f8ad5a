"""Slot moves and the cost of sharding, beside Valkey 9 with `appendfsync always`.

    python3 benches/sharding --valkey PATH                  all parts; valkey-benchmark must be beside valkey-server
    python3 benches/sharding --valkey PATH --part moves     keys moved per second, and the write pause of a move
    python3 benches/sharding --valkey PATH --part cpu       CPU time per write at 1, 2 and 4 shards
    python3 benches/sharding --part instructions            a GET with and without the slot check; needs valgrind
"""

import argparse
import pathlib
import sys
from collections.abc import Callable

sys.path.insert(1, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))

import instructions
import measure
from servers import peer_shards, target_directory


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to measure")
    parser.add_argument("--valkey", help="path of valkey-server")
    parser.add_argument("--part", choices=["moves", "cpu", "instructions"])
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the numbers of keys, moves and requests")
    options = parser.parse_args()
    if options.part != "instructions" and not options.valkey:
        parser.error("name a valkey-server with --valkey")

    def scaled(count: int) -> int:
        return max(1, round(count * options.scale))

    def compare(name: str, count: int, run: Callable[[peer_shards.Shards], str]) -> None:
        with peer_shards.holdfast(options.server, count) as started:
            ours = run(started)
        with peer_shards.valkey(options.valkey, count) as started:
            print(f"{name}: Holdfast {ours}; Valkey {run(started)}", flush=True)

    if options.part in (None, "moves"):
        compare("moving keys", 2, lambda it: measure.keys_per_second(it, scaled(1_000_000), 1024))
        compare("moving one slot", 2, lambda it: measure.keys_per_second(it, scaled(1_000_000), 1))
        compare("write pause", 2, lambda it: measure.write_pause(it, scaled(30)))
    if options.part in (None, "cpu"):
        benchmark = str(pathlib.Path(options.valkey).with_name("valkey-benchmark"))
        for count in (1, 2, 4):
            name = f"CPU time per write, {count} shard(s)"
            compare(name, count, lambda it: measure.cpu_per_write(it, scaled(1_000_000), benchmark))
    if options.part in (None, "instructions"):
        plain = instructions.per_get(options.server, scaled(10_000), 0)
        for count in (1, 2):
            sharded = instructions.per_get(options.server, scaled(10_000), count)
            print(f"instructions per GET, {count} shard(s): {sharded:,.0f} against {plain:,.0f} ({sharded / plain - 1:+.1%})")


if __name__ == "__main__":
    main()
