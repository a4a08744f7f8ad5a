"""Compares FT.SEARCH with the replies that the valkey-search project has recorded from Redis Stack.

    cd tests && python3 -m compat.search.recorded CHECKOUT [--server PATH]

Counts, keys and fields must be equal. Order is compared only under SORTBY, because Redis Stack scores by TF-IDF and
breaks ties by age. Distances may differ by rounding. Where Redis Stack gave an error, its text was not recorded.
"""

import argparse
import gzip
import hashlib
import itertools
import json
import math
import pickle
import sys
from collections import Counter
from pathlib import Path
from types import ModuleType
from typing import Any, NoReturn

import redis
from servers import Server, flavour_of, target_directory

_COMMIT = "cbad9d689198623b3cc65151916672d339b1e5ec"
# The program that generates the documents is run, so only this version of it is accepted.
_GENERATOR_SHA256 = "75a7cd4bd7d5205058dd4397bf6f31f425603415f444a1256ffeb51fa7651b52"
_FILES = ("aggregate-answers.pickle.gz", "text-search-answers.pickle.gz")
_DIFFERENT = "DIFFERENT"
_QUOTED = "a phrase in single quotes, which Redis Stack refuses"
_EXPECTED = {
    "equal": 23278,
    "an error in both": 3128,
    "fuzzy matching (%) is not supported": 4000,
    "WITHSORTKEYS is not supported": 288,
    "an optional term (~) is not supported": 160,
    _QUOTED: 12,
}

Record = dict[str, Any]


def check(binary: str, checkout: Path) -> None:
    folder = checkout / "integration" / "compatibility"
    try:
        generator = _load_generator(folder / "data_sets.py")
        records = [record for name in _FILES for record in _load_searches(folder / name)]
    except (OSError, EOFError, ValueError, pickle.UnpicklingError) as error:
        sys.exit(f"{checkout} is not a checkout of valkey-search at {_COMMIT}: {error}")
    outcomes: Counter[str] = Counter()
    with Server(flavour_of(binary)) as server, redis.Redis("127.0.0.1", server.port, protocol=2) as client:
        for data_set, group in itertools.groupby(sorted(records, key=_data_set), _data_set):
            _fill(client, generator, *data_set)
            searches, pipeline = list(group), client.pipeline(transaction=False)
            for record in searches:
                pipeline.execute_command(*record["cmd"])
            for record, reply in zip(searches, pipeline.execute(raise_on_error=False), strict=True):
                outcome = _outcome(record, reply)
                outcomes[outcome] += 1
                if outcome == _DIFFERENT:
                    print(f"{data_set} {record['cmd']}\n  Redis Stack: {record['result']}\n  Holdfast: {reply}")
    for outcome, count in outcomes.most_common():
        print(f"{count:6} {count / len(records):6.1%}  {outcome}")
    if outcomes != _EXPECTED:
        sys.exit(f"expected {_EXPECTED}")


class _DataUnpickler(pickle.Unpickler):
    """Loads only built-in values, so a file cannot run code."""

    def find_class(self, module: str, name: str) -> NoReturn:
        raise pickle.UnpicklingError(f"a recording refers to {module}.{name}")


def _load_searches(path: Path) -> list[Record]:
    """Leaves out the queries that were never sent to Redis Stack."""
    with gzip.open(path) as file:
        records = _DataUnpickler(file).load()["answers"]
    return [record for record in records if record["cmd"][0].upper() == "FT.SEARCH" and "result" in record]


def _load_generator(path: Path) -> ModuleType:
    source = path.read_bytes()
    if hashlib.sha256(source).hexdigest() != _GENERATOR_SHA256:
        raise ValueError(f"{path.name} has another checksum")
    # It imports a client that the functions used here do not need.
    sys.modules.setdefault("valkey", ModuleType("valkey"))
    generator = ModuleType(path.stem)
    exec(source, vars(generator))  # noqa: S102
    return generator


def _data_set(record: Record) -> tuple[str, str, str]:
    return record["data_set_name"], record["key_type"], record.get("schema_type", "")


def _fill(client: redis.Redis, generator: ModuleType, name: str, key_type: str, schema: str) -> None:
    data_sets = generator.compute_text_data_sets(name, schema_type=schema) if schema else generator.compute_data_sets()
    pipeline = client.pipeline(transaction=False).flushall()
    for command in data_sets[name][f"{key_type} creates"]:
        pipeline.execute_command(*command.split())
    for key, fields in data_sets[name][f"{key_type} sets"]:
        if key_type == "hash":
            pipeline.hset(key, mapping=fields)
        else:
            pipeline.execute_command("JSON.SET", key, "$", json.dumps(fields))
    pipeline.execute()


def _outcome(record: Record, reply: Any) -> str:
    is_error = isinstance(reply, redis.RedisError)
    if record["exception"] and is_error:
        return "an error in both"
    if record["exception"]:
        return _QUOTED if record["cmd"][2].count("'") == 2 else _DIFFERENT
    if is_error:
        return str(reply) if str(reply).endswith("is not supported") else _DIFFERENT
    ours, theirs = _documents(reply), _documents(record["result"])
    order = list if "SORTBY" in record["cmd"] else sorted
    has_same_keys = reply[0] == record["result"][0] and order(reply[1::2]) == order(theirs)
    return "equal" if has_same_keys and all(_has_same_fields(ours[key], theirs[key]) for key in ours) else _DIFFERENT


def _documents(reply: list[Any]) -> dict[bytes, dict[bytes, bytes]]:
    return {key: dict(zip(fields[::2], fields[1::2])) for key, fields in zip(reply[1::2], reply[2::2], strict=True)}


def _has_same_fields(ours: dict[bytes, bytes], theirs: dict[bytes, bytes]) -> bool:
    return ours.keys() == theirs.keys() and all(
        math.isclose(float(value), float(theirs[name]), abs_tol=1e-6) if name == b"__v1_score" else value == theirs[name]
        for name, value in ours.items()
    )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path, help="a checkout of github.com/valkey-io/valkey-search")
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    options = parser.parse_args()
    check(options.server, options.checkout)
