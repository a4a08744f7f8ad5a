"""Data at rest: its memory, restarts, snapshots and imports, and the doctor's work on files."""

import functools
import random
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from servers.group import Node

from ..commands import Command, bulk, mixed_writes, names, text
from ..programs import checker, doctor
from ..table import Baseline, Measure, Row, Scale, Section, Sections, Unit
from ..testbed import System, Testbed, micros_of, start

_RDB = "dump.rdb"
_AOF = "appendonlydir"
_MANIFEST = f"{_AOF}/appendonly.aof.manifest"
# The cost of an empty start varies by this much, so a load counts as no less.
_START_NOISE_MICROS = 1000
_PAGE_BYTES = 4096


def sections(scale: Scale) -> Sections:
    for name, fill in _shapes(scale(300_000)).items():
        yield Section("data", 0, _stages(name), fill)
    for n in scale.tenfold(25_000):
        yield _doctor(n)


def _shapes(n: int) -> dict[str, Callable[[], Iterator[Command]]]:
    """Data sets of about n elements each."""

    def many(head: str, length: int, item: Callable[[int, int], object]) -> Callable[[], Iterator[Command]]:
        def fill() -> Iterator[Command]:
            for key in range(n // length):
                yield from bulk(f"{head}{key}", (item(key, i) for i in range(length)))

        return fill

    def texts() -> Iterator[Command]:
        whole = text(600_000)
        return (["SET", f"t{i}", whole[i % 9999 * 50 :][:16_000]] for i in range(n // 150))

    def expiring_hashes() -> Iterator[Command]:
        for key in range(n // 10):
            yield from bulk(f"HSETEX h{key} EX 99999 FIELDS 10", ((field, key) for field in names("field", 10)))

    def pending_stream() -> Iterator[Command]:
        yield from (f"XADD x * user u{i % 977} amount {i}" for i in range(n // 3))
        yield from ("XGROUP CREATE x g 0", "XREADGROUP GROUP g c STREAMS x >")

    return {
        "counters with TTLs": lambda: (f"SET count:{i} {i} EX 99999" for i in range(n // 3)),
        "texts of 16 KB": texts,
        "hashes of 10": many("HSET h", 10, lambda key, i: (f"field{i}", f"v{key * i}")),
        "one hash": many("HSET h", n, lambda _, i: (f"field{i}", i)),
        "hashes of 10 with TTLs": expiring_hashes,
        "lists of 10": many("RPUSH l", 10, lambda key, i: f"item:{key * i}"),
        "one list": many("RPUSH l", n, lambda _, i: f"item:{i}"),
        "sets of 10": many("SADD s", 10, lambda key, i: f"m:{key + i}"),
        "sets of 10 integers": many("SADD s", 10, lambda key, i: key + 7 * i),
        "one set": many("SADD s", n, lambda _, i: f"m:{i}"),
        "sorted sets of 20": many("ZADD z", 20, lambda key, i: (1_700_000_000 + key + i, f"m:{i}")),
        "one sorted set": lambda: bulk("ZADD z", ((random.random(), member) for member in names("m:", n // 2))),
        "a stream, all pending": pending_stream,
    }


def _stages(shape: str) -> list[Row]:
    return [
        Row(f"resident memory, {shape}", _resident_memory, unit=Unit.BYTES),
        Row(f"restart from the log, {shape}", restart),
        Row(f"snapshot, {shape}", lambda bed: bed.cost_of(lambda: bed.run("SAVE"))),
        Row(f"restart from a snapshot, {shape}", _restart_from_snapshot),
        Row(f"used_memory after a restart, {shape}", _used_memory, unit=Unit.BYTES),
        Row(f"import of an RDB, {shape}", functools.partial(_import, name=_RDB)),
        Row(f"import of an AOF, {shape}", functools.partial(_import, name=_AOF)),
        Row(f"doctor check of an RDB, {shape}", functools.partial(_check, kind="rdb", name=_RDB)),
        # Valkey's checker refuses Valkey's own base file.
        Row(
            f"doctor check of an AOF, {shape}",
            functools.partial(_check, kind="aof", name=_MANIFEST),
            peers=(System.REDIS,),
        ),
    ]


def _resident_memory(bed: Testbed) -> float:
    time.sleep(0.3)  # Buffers are kept for a moment.
    return bed.resident_growth(bed.empty_resident_bytes)


def restart(bed: Testbed) -> float:
    """Kills the node. The cost leaves out that of an empty start."""
    node = bed.nodes[0]
    keys_count = node.call("DBSIZE")
    bed.require_no_errors()
    node.kill()
    micros = _load_micros(bed, start(node), keys_count)
    bed.reconnect()
    return micros


def _load_micros(bed: Testbed, node: Node, keys_count: int) -> float:
    if (found := node.call("DBSIZE")) != keys_count:
        raise RuntimeError(f"{found} keys instead of {keys_count}")
    bed.remark = f"peak {node.status_kib('VmHWM') * 1024 / 1e6:.0f} MB"
    return max(_START_NOISE_MICROS, micros_of([node]) - bed.empty_micros)


def _restart_from_snapshot(bed: Testbed) -> float:
    bed.run("SAVE")
    if bed.system is not System.HOLDFAST:
        bed.nodes[0].extra += ("--appendonly", "no")
    return restart(bed)


def _used_memory(bed: Testbed) -> float:
    _restart_from_snapshot(bed)
    return bed.used_bytes() - bed.empty_used_bytes


def _peer_file(bed: Testbed, name: str) -> Path:
    """A peer's own file. Holdfast gets that of Redis."""
    writer = bed.redis if bed.system is System.HOLDFAST else bed
    path: Path = writer.nodes[0].directory / name
    if name == _RDB and not path.exists():
        writer.nodes[0].call("SAVE")
    return path


def _import(bed: Testbed, name: str) -> float:
    """A peer loads the file and saves it, because an import ends with a snapshot too."""
    path = _peer_file(bed, name)
    if bed.system is System.HOLDFAST:
        node = bed.start_node("--import", str(path))
    else:
        node = _start_on(bed, bed.system, path)
        node.call("SAVE")
    try:
        return _load_micros(bed, node, bed.nodes[0].call("DBSIZE"))
    finally:
        node.kill()


def _start_on(bed: Testbed, peer: System, path: Path) -> Node:
    """Starts a peer on a copy of an RDB file or of an AOF directory."""
    node = bed.new_node("--appendonly", "yes" if path.is_dir() else "no", system=peer)
    if path.is_dir():
        shutil.copytree(path, node.directory / _AOF)
    else:
        shutil.copy(path, node.directory / _RDB)
    return start(node)


def _check(bed: Testbed, kind: str, name: str) -> float:
    path = _peer_file(bed, name)
    if bed.system is System.HOLDFAST:
        return doctor(bed, "check", path.parent if name == _MANIFEST else path)
    return checker(bed, bed.system, kind, path)


def _doctor(n: int) -> Section:
    """The costs are for each command that has built the file. In a job, {NAME} is a file, and {new} a new name."""
    files: dict[str, Path] = {}

    def start_redis(bed: Testbed) -> None:
        bed.serve_from([bed.start_node(system=System.REDIS)])

    def write_files(bed: Testbed) -> None:
        bed.run("SAVE")
        directory = bed.nodes[0].directory
        files.update(rdb=directory / _RDB, aof=next(directory.glob(f"{_AOF}/*.incr.aof")), json=bed.new_path())
        files.update(bad_rdb=_damaged(files["rdb"], bed.new_path()), bad_aof=_damaged(files["aof"], bed.new_path()))
        doctor(bed, "convert", files["rdb"], "--to", "json", "--output", files["json"])

    def checks(kind: str, count: int = 1) -> Baseline:
        name = f"redis-check-{kind}" if count == 1 else f"{count} × redis-check-{kind}"
        return Baseline(name, lambda bed: count * checker(bed, System.REDIS, kind, files[kind]))

    def job(line: str, status: int = 0) -> Measure:
        return lambda bed: doctor(
            bed, *(word.format(**files, new=bed.new_path()) for word in line.split()), status=status
        )

    def diff_of_servers(bed: Testbed) -> float:
        copies = [_start_on(bed, System.REDIS, files["rdb"]) for _ in range(2)]
        return doctor(bed, "diff", *(f"redis://{node.address}" for node in copies))

    on_rdb = {
        "check RDB": job("check {rdb}"),
        "check damaged RDB": job("check {bad_rdb}", status=1),
        "repair RDB": job("repair {bad_rdb} --output {new}", status=1),
        "convert JSON lines to RDB": job("convert {json} --to rdb12 --output {new}"),
        "convert RDB to rdb10": job("convert {rdb} --to rdb10 --output {new}"),
        "convert RDB to json": job("convert {rdb} --to json --output {new}"),
        "convert RDB to aof": job("convert {rdb} --to aof --output {new}"),
        "convert RDB to csv": job("convert {rdb} --to csv --output {new}"),
        "memory": job("memory {rdb}"),
        "memory --keys": job("memory {rdb} --keys --output {new}"),
        "inspect --keys": job("inspect {rdb} --keys"),
    }
    on_aof = {
        "check AOF": job("check {aof}"),
        "check damaged AOF": job("check {bad_aof}", status=1),
        "repair AOF": job("repair {bad_aof} --output {new}", status=1),
        "repair AOF past damage": job("repair {bad_aof} --past-damage --output {new}", status=1),
        "convert AOF to RDB": job("convert {aof} --to rdb12 --output {new}"),
    }
    table = [
        *(Row(name, measure, checks("rdb"), per=n) for name, measure in on_rdb.items()),
        *(Row(name, measure, checks("aof"), per=n) for name, measure in on_aof.items()),
        Row("diff of two RDBs", job("diff {rdb} {rdb}"), checks("rdb", 2), per=n),
        Row("diff of two servers, doctor only", diff_of_servers, checks("rdb", 2), per=n),
    ]
    return Section("doctor", n, table, lambda: mixed_writes(n), write_files, start=start_redis)


def _damaged(source: Path, copy: Path) -> Path:
    """A copy with a zeroed page in its middle."""
    shutil.copy(source, copy)
    with copy.open("r+b") as file:
        file.seek(source.stat().st_size // (2 * _PAGE_BYTES) * _PAGE_BYTES)
        file.write(bytes(_PAGE_BYTES))
    return copy
