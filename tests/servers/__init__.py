"""Starting, watching and ending a Redis-protocol server process, for every outside-in proof.

Used by `tests/compat`, `tests/crashes`, `tests/scenarios` and `benches`. What always holds: a server
started here listens on 127.0.0.1 only, lives in its own data directory, is ended by its process
id, and never outlives the Python process that started it.

- `process.py`  one server process: start, wait until it serves, kill, restart
- `group.py`    the nodes of one Raft group
- `polling.py`  waiting for a condition
- `flavour.py`  which options make Redis or Holdfast durable or volatile
- `changes.py`  the entries of a change stream, from all shards
- `generators.py`  the load generators of the benchmarks
- `postgres.py`  a temporary PostgreSQL server
- `pinned.py`   the installation of pinned packages from PyPI and npm
- `probe.py`    how long writes take that are due at fixed times
- `references.py`  where Redis 8.8 and Valkey 9.1 are found, and their installation
- `releases.py`  the sources and the server of each release
- `shards.py`   Raft groups on loopback that are joined as shards
- `peer_shards.py`  shards of Holdfast and of Valkey behind one interface
- `wire.py`     a minimal pipelining client, for loads where redis-py would be the bottleneck
"""

from .flavour import Flavour, flavour_of
from .process import (
    Server,
    ServerDied,
    doctor_program,
    free_port,
    repository_root,
    target_directory,
    temporary_directory,
)

__all__ = [
    "Flavour",
    "Server",
    "ServerDied",
    "doctor_program",
    "flavour_of",
    "free_port",
    "repository_root",
    "target_directory",
    "temporary_directory",
]
