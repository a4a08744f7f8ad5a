"""An import and the doctor give the same data for the same append-only file."""

import hashlib
import json
import random
import subprocess
import time
from pathlib import Path
from typing import Any

from checks import client, expect, started
from servers import Flavour, doctor_program
from servers.wire import encode
from ways import FILES, wait

HOUR_MS = 3_600_000
PAST_MS = 1_000_000_000_000
FUTURE_MS = 4_000_000_000_000
DRAW = "redis.call('rpush',KEYS[1],math.random(100))"
LIBRARY = "#!lua name=lib\nredis.register_function('put', function(keys) redis.call('setex', keys[1], 3600, 'v') end)"
IN_AN_HOUR = {"expires_at_ms": "in an hour"}
FIELD_IN_AN_HOUR = {"field_expires_at_ms": {"f": "in an hour"}}

# Commands on the key `@`, and some members of its JSON line afterwards.
CASES: list[tuple[str, dict[str, Any]]] = [
    ("SETEX @ 3600 v", IN_AN_HOUR),
    (f"PSETEX @ {HOUR_MS} v", IN_AN_HOUR),
    ("SET @ v EX 3600", IN_AN_HOUR),
    ("MSETEX 1 @ v EX 3600", IN_AN_HOUR),
    ("INCREX @ EX 3600", IN_AN_HOUR),
    ("SET @ v | GETEX @ EX 3600", IN_AN_HOUR),
    (f"MULTI | SET @ v | PEXPIRE @ {HOUR_MS} | EXEC", IN_AN_HOUR),
    (f"SET @ v PXAT {PAST_MS} | EXPIRE @ 3600", IN_AN_HOUR),
    (f"SET @ ex PXAT {PAST_MS} | PERSIST @", {"value": "ex"}),
    ("SET @ 5 | EXPIRE @ 0 | INCR @", {"value": "1"}),
    ("HSETEX @ EX 3600 FIELDS 1 f v", FIELD_IN_AN_HOUR),
    ("HSET @ f v | HGETEX @ EX 3600 FIELDS 1 f", FIELD_IN_AN_HOUR),
    (f"HSETEX @ PXAT {PAST_MS} FIELDS 1 f v | HEXPIRE @ 3600 FIELDS 1 f", FIELD_IN_AN_HOUR),
    ("HSET @ f 5 | HEXPIRE @ 0 FIELDS 1 f | HINCRBY @ f 1", {"value": {"f": "1"}}),
    ("XADD @ * f v", {"last_id": "now"}),
    ("XADD @ 1 f v | XGROUP CREATE @ g 0 | XREADGROUP GROUP g c STREAMS @ >", {"delivered": ["now"]}),
    (f"XADD @ 1 f v | XGROUP CREATE @ g 0 | XCLAIM @ g c 0 1 TIME {FUTURE_MS} FORCE", {"delivered": [FUTURE_MS]}),
    ("PING | PUBLISH news text | SET @ v", {"value": "v"}),
    ("EVAL redis.call('publish','news',1);redis.call('setex',KEYS[1],3600,'v') 1 @", IN_AN_HOUR),
    (f"SET @ 5 PXAT {PAST_MS} | EVAL redis.call('incr',KEYS[1]) 1 @ | PERSIST @", {"value": "6"}),
    ("EVAL redis.call('set',KEYS[1],cjson.encode({ARGV[1]:match('%d+')})) 1 @ a12", {"value": '["12"]'}),
    (f"EVAL {DRAW} 1 @ | EVALSHA {hashlib.sha1(DRAW.encode()).hexdigest()} 1 @", {"value": ["18", "18"]}),
    (f"SET @ v | EVAL redis.call('restore','@',{HOUR_MS},redis.call('dump','@'),'replace') 0", IN_AN_HOUR),
    ("EVAL redis.call('ts.add','@','*',1);redis.call('set','@',redis.call('ts.get','@')[1]) 0", {"value": "now"}),
    ("EVAL redis.call('set','@',redis.call('time')[1]..'000') 0", {"value": "now"}),
    ("FCALL put 1 @", IN_AN_HOUR),
]


def replayed(flavour: Flavour, _dice: random.Random) -> None:
    """Relative times count from the replay, whatever a timestamp annotation says, and nothing expires meanwhile."""
    began_ms = int(time.time() - 2) * 1000
    lines = [line.replace("@", f"k{number}") for number, (case, _) in enumerate(CASES) for line in case.split(" | ")]
    commands = [encode("FUNCTION", "LOAD", LIBRARY), *(encode(*line.split()) for line in lines)]
    with started(flavour, *FILES) as server:
        path = server.directory / "files" / "in.aof"
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(b"#TS:1000000000\r\n" + b"".join(commands) + encode("FUNCTION", "FLUSH"))
        link = client(server)
        link.execute_command("HOLDFAST", "IMPORT", path.name, "FLUSH")
        facts = wait(link)
        expect(facts["import_last_status"], "ok", f"the import ({facts.get('import_last_error')})")
        imported, converted = _keys(server.directory, began_ms), _keys(path, began_ms)
        subprocess.run([doctor_program(), "diff", path, path], check=True, stdout=subprocess.DEVNULL)
    for number, (case, wanted) in enumerate(CASES):
        found = imported.get(f"k{number}", {})
        expect({member: found.get(member) for member in wanted}, wanted, f"the import of {case}")
        expect(converted.get(f"k{number}"), found, f"the doctor's replay of {case}")
    expect(converted.keys(), imported.keys(), "the keys")


def _keys(path: Path, began_ms: int) -> dict[str, dict[str, Any]]:
    """The JSON lines of an input by key. Consumer groups are reduced to their delivery times."""
    text = subprocess.check_output([doctor_program(), "convert", path, "--to", "json", "--output", "-"])
    now = range(began_ms, int(time.time() + 2) * 1000)
    keys = [_name_times(json.loads(line), now) for line in text.splitlines()]
    for key in keys:
        key["delivered"] = [entry["delivered_ms"] for group in key.pop("groups", []) for entry in group["pending"]]
    return {key["key"]: key for key in keys}


def _name_times(value: Any, now: range) -> Any:
    """Replaces the times and stream ids that depend on when the test runs."""
    if isinstance(value, dict):
        return {name: _name_times(member, now) for name, member in value.items()}
    if isinstance(value, list):
        return [_name_times(element, now) for element in value]
    digits = str(value).removesuffix("-0")
    time_ms = int(digits) if digits.isdigit() else 0
    return "now" if time_ms in now else "in an hour" if time_ms - HOUR_MS in now else value
