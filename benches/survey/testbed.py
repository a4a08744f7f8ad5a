"""The servers of one system while they run a section, and what they have used so far."""

import contextlib
import enum
import functools
import itertools
import os
import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from servers import ServerDied, temporary_directory
from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import parse_info

from .commands import Commands, pack
from .pipe import Pipe


class System(enum.Enum):
    HOLDFAST = "Holdfast"
    REDIS = "Redis"
    VALKEY = "Valkey"


PEERS = (System.REDIS, System.VALKEY)

_NODES_COUNT_MAX = 6
# No server takes a snapshot or rewrites its log by itself, because the cost would fall on any row.
_OWN_OPTIONS = ("--holdfast-compatibility", "8", "--save", "", "--holdfast-snapshot-log-bytes", "0")
_PEER_OPTIONS = ("--auto-aof-rewrite-percentage", "0", "--repl-diskless-sync-delay", "0")
_PAGE_BYTES = 4096
_SETTLING_SECONDS_MAX = 1


@dataclass(frozen=True)
class Binaries:
    servers: dict[System, Path]
    doctor: Path


class Testbed(contextlib.ExitStack):
    """Its end stops the servers and removes their files."""

    # The nodes whose costs count, and the connection to the first of them.
    nodes: list[Node]
    client: Pipe
    # The testbed of Redis in the same section, if the section has peers.
    redis: "Testbed"

    def __init__(self, system: System, binaries: Binaries, size: int, options: tuple[str, ...]) -> None:
        super().__init__()
        self.system, self.binaries, self.size = system, binaries, size
        self.binary = str(binaries.servers[system])
        self.options = (*_options_of(system), *options)
        first = _NODES_COUNT_MAX * list(System).index(system)
        # These choose the ports.
        self.node_numbers = range(first, first + _NODES_COUNT_MAX)
        self.other_clients: list[Pipe] = []
        # What the report shows beside the row that is being measured.
        self.remark = ""
        self._made: list[Node] = []
        self._errors: Counter[str] = Counter()
        self._path_numbers = itertools.count()
        self.callback(self.disconnect_others)

    def new_node(self, *options: str, system: System | None = None) -> Node:
        """A node that does not run yet. The one before it must run, or have ended."""
        common = _options_of(system) if system else self.options
        taken = {node.port for node in self._made if node.alive()}
        binary = str(self.binaries.servers[system or self.system])
        for number in reversed(self.node_numbers):
            node = Node(binary, number, (*common, *options), directory=self.new_path())
            if node.port not in taken:
                self._made.append(node)
                self.callback(node.kill)
                return node
        raise RuntimeError(f"more than {_NODES_COUNT_MAX} nodes")

    def start_node(self, *options: str, system: System | None = None) -> Node:
        return start(self.new_node(*options, system=system))

    def serve_from(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.reconnect()
        self.empty_micros = self.micros()
        self.empty_used_bytes = self.used_bytes()
        self.empty_resident_bytes = self.resident_bytes()

    def reconnect(self) -> None:
        """Forgets the errors so far, because a node answers LOADING during its start."""
        self.client = self.enter_context(contextlib.closing(Pipe(self.port)))
        self.new_errors()

    @property
    def port(self) -> int:
        return int(self.nodes[0].port)

    @property
    def url(self) -> str:
        return f"redis://127.0.0.1:{self.port}"

    def new_path(self) -> Path:
        """A name that no file has."""
        return self._scratch / str(next(self._path_numbers))

    @functools.cached_property
    def _scratch(self) -> Path:
        directory: Path = temporary_directory("survey")
        self.callback(shutil.rmtree, directory)
        return directory

    def connect(self, port: int | None = None) -> Pipe:
        self.other_clients.append(Pipe(port or self.port))
        return self.other_clients[-1]

    def disconnect_others(self) -> None:
        while self.other_clients:
            self.other_clients.pop().close()

    def drain_others(self) -> None:
        for client in self.other_clients:
            client.drain()

    def run(self, commands: Commands) -> None:
        self.client.pump(pack(commands))

    def count(self, section: str, name: str) -> int:
        """A field of INFO."""
        return int(parse_info(self.client.command("INFO", section).decode())[name])

    def new_errors(self) -> Counter[str]:
        """The error replies of all nodes to all clients since the last call, by their first word."""
        before, self._errors = self._errors, Counter()
        for node in self.nodes:
            for name, text in parse_info(node.call("INFO", "errorstats")).items():
                self._errors[name.removeprefix("errorstat_")] += int(text.removeprefix("count="))
        return self._errors - before

    def require_no_errors(self, *expected: str) -> None:
        if errors := {word: count for word, count in self.new_errors().items() if word not in expected}:
            examples = [line for line in self.client.first_replies.splitlines() if line.startswith(b"-")]
            raise RuntimeError(f"error replies {errors} {b''.join(examples[:1]).decode(errors='replace')}")

    def micros(self) -> float:
        return micros_of(self.nodes)

    def cost_of(self, work: Callable[[], object]) -> float:
        before = self.micros()
        work()
        return self.micros() - before

    def used_bytes(self) -> int:
        return self.count("memory", "used_memory")

    def resident_bytes(self) -> int:
        return 1024 * int(self.nodes[0].status_kib("VmRSS"))

    def resident_growth(self, before_bytes: int) -> int:
        """The kernel counts pages, so the result is at least one."""
        return max(_PAGE_BYTES, self.resident_bytes() - before_bytes)


def _options_of(system: System) -> tuple[str, ...]:
    return ("--tcp-backlog", "4096", *(_OWN_OPTIONS if system is System.HOLDFAST else _PEER_OPTIONS))


def start(node: Node) -> Node:
    """Returns when the node has loaded its data. It asks rarely, because each answer adds to the node's cost."""

    def has_loaded() -> bool:
        if not node.alive():
            raise ServerDied(node.log_tail(300))
        return bool(node.serves() and node.call("EXISTS", "x") >= 0)

    node.launch()
    wait_for(has_loaded, "the start", pause_seconds=0.02)
    return node


def micros_of(nodes: Iterable[Node]) -> float:
    """The CPU time of all threads, and of the children that have ended. Work in the background is awaited."""
    total = 0.0
    for node in nodes:
        deadline = time.monotonic() + _SETTLING_SECONDS_MAX
        while _is_running(node.pid) and time.monotonic() < deadline:
            time.sleep(0.001)
        children_ticks = sum(map(int, _stat(Path(f"/proc/{node.pid}"))[13:15]))
        # The id of another process's CPU clock, as clock_getcpuclockid makes it.
        total += time.clock_gettime(~node.pid << 3 | 2) + children_ticks / os.sysconf("SC_CLK_TCK")
    return 1e6 * total


def _is_running(pid: int) -> bool:
    try:
        return any(_stat(thread)[0] == "R" for thread in Path(f"/proc/{pid}/task").iterdir())
    except (FileNotFoundError, ProcessLookupError):
        return True  # A thread has just ended.


def _stat(directory: Path) -> list[str]:
    """The fields after the name, from the state on."""
    return (directory / "stat").read_text().rpartition(")")[2].split()
