"""Compares builds by the instructions of a GET and a SET: one client, one node, all threads. Needs valgrind.

    python3 benches/instructions OLD_BINARY NEW_BINARY
"""

import argparse
import sys
from contextlib import closing
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests"))

from servers import Server, flavour_of
from servers.callgrind import Callgrind
from servers.wire import Wire, encode

_KEY = "key:000000001236"
_VALUE = "x" * 32
# A name, one pipeline, its depth, and the lines of each reply.
_ROWS = [
    (f"{command[0]}, pipeline of {depth}", encode(*command) * depth, depth, lines_count)
    for command, lines_count in ((("SET", _KEY, _VALUE), 1), (("GET", _KEY), 2))
    for depth in (1, 16)
]


def measure(binary: str, pipelines_count: int) -> list[float]:
    """Instructions per command, for each row."""
    with (
        closing(Callgrind(binary)) as callgrind,
        Server(flavour_of(str(callgrind.launcher))) as server,
        closing(Wire(server.port)) as wire,
    ):

        def per_command(pipeline: bytes, depth: int, lines_count: int) -> float:
            def load() -> None:
                for _ in range(pipelines_count):
                    wire.run(pipeline, depth * lines_count)

            return callgrind.count(server.pid, load) / (pipelines_count * depth)

        return [per_command(*row[1:]) for row in _ROWS]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+", help="the others are compared with the first")
    parser.add_argument("--pipelines", type=int, default=2000, help="in each round")
    options = parser.parse_args()
    results = [measure(binary, options.pipelines) for binary in options.binaries]
    for (name, *_), first, *others in zip(_ROWS, *results, strict=True):
        print(f"{name:20} {first:8,.0f}", *(f"{other:8,.0f} ({other / first - 1:+.1%})" for other in others))


if __name__ == "__main__":
    main()
