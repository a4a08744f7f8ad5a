"""Compares builds by the instructions of a GET and a SET: one client, one node, all threads. Needs valgrind and cc.

python3 benches/instructions OLD_BINARY NEW_BINARY
python3 benches/instructions --changes BINARY       also a SET that a change stream captures, and a client's own outbox
python3 benches/instructions --everyday 'EVAL|BullMQ' OLD_BINARY NEW_BINARY       those rows of the survey instead
"""

import argparse
import re
import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import NamedTuple

sys.path[:0] = [str(Path(__file__).resolve().parents[2] / folder) for folder in ("tests", "benches")]

from servers import Server, flavour_of
from servers.callgrind import Callgrind
from servers.wire import Wire, encode
from survey.commands import pack
from survey.pipe import Pipe
from survey.rows import everyday

_KEY = "key:000000001236"
_VALUE = "x" * 32
_SET = encode("SET", _KEY, _VALUE)
# The fields that a change stream gives to this SET.
_ENTRY = f"op put key {_KEY} type string user default tx 1798000000123-0 left 0 new {_VALUE}".split()
_DEPTHS = (1, 16)
_EVERYDAY_KEYS_COUNT = 1000
_EVERYDAY_MULTIPLE = 10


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


def measure_everyday(binary: str, loads: list[everyday.Load]) -> list[float]:
    """Instructions per command or job."""
    with (
        closing(Callgrind(binary)) as callgrind,
        Server(flavour_of(str(callgrind.launcher)), extra=("--save", "")) as server,
        closing(Pipe(server.port)) as pipe,
    ):

        def per_operation(load: everyday.Load) -> float:
            count = _EVERYDAY_MULTIPLE * load.count_min
            return callgrind.count(server.pid, partial(load.send, server.port, count)) / count

        pipe.pump(pack(everyday.fill(_EVERYDAY_KEYS_COUNT)))
        return list(map(per_operation, loads))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", nargs="+", help="the others are compared with the first")
    parser.add_argument("--pipelines", type=int, default=2000, help="in each round")
    parser.add_argument("--changes", action="store_true", help="needs binaries that have change streams")
    parser.add_argument("--everyday", metavar="REGEX", help="the survey's everyday commands and queues that match")
    options = parser.parse_args()
    if options.everyday is None:
        rows = [(operation, depth) for operation in _PLAIN + (_CHANGES if options.changes else []) for depth in _DEPTHS]
        names = [f"{operation.name}, pipeline of {depth}" for operation, depth in rows]
        results = [measure(binary, rows, options.pipelines) for binary in options.binaries]
    else:
        known = everyday.commands(_EVERYDAY_KEYS_COUNT) + everyday.QUEUES
        if not (loads := [load for load in known if re.search(options.everyday, load.name)]):
            parser.error(f"no row matches {options.everyday}")
        names = [load.name for load in loads]
        results = [measure_everyday(binary, loads) for binary in options.binaries]
    for name, first, *others in zip(names, *results, strict=True):
        print(f"{name:40} {first:8,.0f}", *(f"{other:8,.0f} ({other / first - 1:+.1%})" for other in others))


if __name__ == "__main__":
    main()
