"""Compares builds by the instructions of a GET and a SET: one client, one node, all threads. Needs valgrind and cc.

python3 benches/instructions OLD_BINARY NEW_BINARY
python3 benches/instructions --changes BINARY       also a SET that a change stream captures, and a client's own outbox
"""

import argparse
import sys
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests"))

from servers import Server, flavour_of
from servers.callgrind import Callgrind
from servers.wire import Wire, encode

_KEY = "key:000000001236"
_VALUE = "x" * 32
_SET = encode("SET", _KEY, _VALUE)
# The fields that a change stream gives to this SET.
_ENTRY = f"op put key {_KEY} type string user default tx 1798000000123-0 left 0 new {_VALUE}".split()
_DEPTHS = (1, 16)


class Operation(NamedTuple):
    name: str
    request: bytes
    reply_lines_count: int
    # Its rule stays, so such an operation comes last.
    is_captured: bool = False


_PLAIN = [Operation("SET", _SET, 1), Operation("GET", encode("GET", _KEY), 2)]
_CHANGES = [
    Operation(
        "MULTI, SET, XADD, EXEC", encode("MULTI") + _SET + encode("XADD", "outbox", "*", *_ENTRY) + encode("EXEC"), 7
    ),
    Operation("captured SET", _SET, 1, is_captured=True),
]


def measure(binary: str, rows: list[tuple[Operation, int]], pipelines_count: int) -> list[float]:
    """Instructions per operation, for each operation and depth of its pipeline."""
    with (
        closing(Callgrind(binary)) as callgrind,
        Server(flavour_of(str(callgrind.launcher))) as server,
        closing(Wire(server.port)) as wire,
    ):

        def per_operation(operation: Operation, depth: int) -> float:
            if operation.is_captured:
                wire.command("CHANGES", "CREATE", "changes", "PREFIX", _KEY)

            def load() -> None:
                for _ in range(pipelines_count):
                    wire.run(operation.request * depth, depth * operation.reply_lines_count)

            return callgrind.count(server.pid, load) / (pipelines_count * depth)

        return [per_operation(*row) for row in rows]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+", help="the others are compared with the first")
    parser.add_argument("--pipelines", type=int, default=2000, help="in each round")
    parser.add_argument("--changes", action="store_true", help="needs binaries that have change streams")
    options = parser.parse_args()
    rows = [(operation, depth) for operation in _PLAIN + (_CHANGES if options.changes else []) for depth in _DEPTHS]
    results = [measure(binary, rows, options.pipelines) for binary in options.binaries]
    for (operation, depth), first, *others in zip(rows, *results, strict=True):
        name = f"{operation.name}, pipeline of {depth}"
        print(f"{name:40} {first:8,.0f}", *(f"{other:8,.0f} ({other / first - 1:+.1%})" for other in others))


if __name__ == "__main__":
    main()
