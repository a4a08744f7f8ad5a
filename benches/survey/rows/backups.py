"""The history in a data directory, and backups to a directory and to S3. The costs are for each logged write."""

import functools
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from recovery.backup import seaweedfs

from ..commands import Commands, mixed_writes
from ..programs import doctor
from ..table import Baseline, Measure, Row, Scale, Section, Sections
from ..testbed import Testbed
from .files import restart

_BACKUP = "backup {data} --to {backup}"
_KEYGEN = "keygen --output {key}"
_RESTORE_FLUSHED = "restore {data} --before-flush --into {url}"
_FLUSH = "FLUSHALL"

# A job is some lines for the doctor, or FLUSHALL for the server. The last one is measured.
_HISTORY_JOBS = {
    "check of a data directory": ["check {data}"],
    "history of a key": ["history {data} h:7"],
    "history --audit": ["history {data} --audit"],
    "restore to a file": ["restore {data} --output {new}"],
    "restore of one key": ["restore {data} --pattern h:7 --output {new}"],
}
_BACKUP_JOBS = {
    "backup": [_BACKUP],
    "backup with nothing new": [_BACKUP, _BACKUP],
    "encrypted backup": [_KEYGEN, _BACKUP + " --key-file {key}"],
    "check of a backup": [_BACKUP, "check {backup}"],
    "restore of a backup": [_BACKUP, "restore {backup} --output {new}"],
    "trial restore": [_BACKUP, "trial {backup}"],
}
# These change the log, so each has a server of its own.
_UNDO_JOBS = {
    "restore into the server": [_FLUSH, _RESTORE_FLUSHED],
    "restore with all keys present": [_FLUSH, _RESTORE_FLUSHED, _RESTORE_FLUSHED],
    "restore --skip-flush": [_FLUSH, "restore {data} --skip-flush --pattern * --into {url}"],
}


class Location(NamedTuple):
    """The place of a new backup, and the doctor's variables for it."""

    url: str | Path
    variables: dict[str, str]


def sections(scale: Scale) -> Sections:
    for n in scale.tenfold(20_000):
        fill = functools.partial(mixed_writes, n)
        yield _beside_replay(n, _HISTORY_JOBS | _BACKUP_JOBS, fill)
        yield from (_beside_replay(n, {name: lines}, fill) for name, lines in _UNDO_JOBS.items())
        yield _s3(n, fill)


def _job(lines: list[str], locate: Callable[[Testbed], Location]) -> Measure:
    def measure(bed: Testbed) -> float:
        backup, variables = locate(bed)
        names = {"data": bed.nodes[0].directory, "url": bed.url, "backup": backup, "key": bed.new_path()}
        micros = 0.0
        for line in lines:
            if line == _FLUSH:
                bed.run(line)
            else:
                words = [word.format(**names, new=bed.new_path()) for word in line.split()]
                micros = doctor(bed, *words, variables=variables)
        return micros

    return measure


def _in_a_directory(bed: Testbed) -> Location:
    return Location(bed.new_path(), {})


def _beside_replay(n: int, jobs: dict[str, list[str]], fill: Callable[[], Commands]) -> Section:
    replay_micros: list[float] = []
    replay = Baseline("replay at a restart", lambda _: replay_micros[0])
    table = [Row(name, _job(lines, _in_a_directory), replay, per=n) for name, lines in jobs.items()]
    return Section("recovery", n, table, fill, lambda bed: replay_micros.append(restart(bed)))


def _s3(n: int, fill: Callable[[], Commands]) -> Section:
    """The time of the S3 server is left out."""
    variables = {
        "AWS_ACCESS_KEY_ID": seaweedfs.KEY_ID,
        "AWS_SECRET_ACCESS_KEY": seaweedfs.SECRET,
        "AWS_REGION": seaweedfs.REGION,
    }

    def start_s3(bed: Testbed) -> None:
        (directory := bed.new_path()).mkdir()
        server = seaweedfs.SeaweedFS(directory)
        bed.callback(server.kill)
        server.wait_until_ready()
        variables["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{server.port}"

    def in_s3(bed: Testbed) -> Location:
        return Location(f"s3://{seaweedfs.BUCKET}/{bed.new_path().name}", variables)

    table = [
        Row(name, _job(lines, in_s3), Baseline("with a directory", _job(lines, _in_a_directory)), per=n)
        for name, lines in _BACKUP_JOBS.items()
    ]
    return Section("s3", n, table, fill, start_s3)
