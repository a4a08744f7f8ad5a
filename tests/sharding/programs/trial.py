"""What the Python client programs share. `libraries.py` describes their input and their reports."""

import json
import os
import sys
import threading
import types

PAUSE_SECONDS = 0.1

trial = types.SimpleNamespace(**json.loads(os.environ["TRIAL"]))
stopping = threading.Event()
_report = {"acknowledged": dict.fromkeys(trial.keys, 0), "errors": [], "stale": [], "heard": []}
_last = dict.fromkeys(trial.keys, 0)


def record_count(key, count):
    if count <= _last[key]:
        _report["stale"].append(f"{key}: {count} came after {_last[key]}")
    _last[key] = count
    _report["acknowledged"][key] += 1


def record_error(error):
    _report["errors"].append(f"{type(error).__name__}: {error}")


def record_message(message):
    _report["heard"].append(message.decode())


def print_report():
    print(json.dumps(_report), flush=True)


def report_until_end_of_input():
    for _ in sys.stdin:
        print_report()
    stopping.set()
