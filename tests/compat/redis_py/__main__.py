"""Runs redis-py's own test suite against Holdfast in mode 8, with and without asyncio.

    python3 tests/compat/redis_py                         all of it, with RESP2 and RESP3
    python3 tests/compat/redis_py --short                 what CI runs
    python3 tests/compat/redis_py --verbose               with the failures' texts
    python3 tests/compat/redis_py --only pubsub           files whose name contains this
    python3 tests/compat/redis_py --record                writes what failed to expected.tsv

The source package and pytest come from PyPI when this runs, and stay below the target directory. Exit
status: 0 as expected, 1 worse than expected (or better: then the list is to be shortened), 2 the
package or a tool is missing.
"""

import argparse
import os
import pathlib
import subprocess
import sys
import tempfile
import time
import xml.etree.ElementTree

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1]))

from package import Missing, fetch  # noqa: E402
from servers import Server, flavour_of, target_directory  # noqa: E402

EXPECTED = HERE / "expected.tsv"
NO_REASON = "not looked at yet"
SECONDS_MAX = 1200

# The files that send commands to a server. The others test the client against mocks.
FILES = [
    "bloom", "commands", "connection_pool", "encoding", "function", "hash", "json",
    "keyspace_notifications", "lock", "monitor", "pipeline", "pubsub", "scripting", "search", "timeseries",
]
FILES_WITHOUT_ASYNCIO = [*FILES, "cache", "command_metadata", "command_parser", "multiprocessing"]
FILES_WITH_ASYNCIO = [*FILES, "cwe_404"]
# Those of --short, without asyncio and with RESP3.
FILES_SHORT = ["cache", "commands", "function", "hash", "json", "pipeline", "scripting", "search"]
# Not run, although they need a server: cluster (tests/sharding), sentinel (tests/failover), ssl (tests/compat/skipped),
# credentials (needs Microsoft's package redis-entraid), vsets (Holdfast has no vector sets).

# Words in the names of tests that are left out: other modules of Redis Stack.
WORDS_APART = ["cms", "topk", "tdigest", "cf_"]
# Tests of other servers than the one of the URL, and tests whose result depends on the machine's speed.
_FIXED = {
    "test_cache.py": ["TestSentinelCache", "TestSSLCache"],
    # `test_ar` is the prefix of the tests of arrays, which Holdfast lacks.
    "test_commands.py": ["TestRedisCommands::test_psync", "TestRedisCommands::test_ar"],
    "test_asyncio/test_commands.py": ["TestRedisCommands::test_ar"],
    **dict.fromkeys(
        ("test_pubsub.py", "test_asyncio/test_pubsub.py"),
        ["TestPubSubSubscriberModeProtocol::test_subscriber_mode_rejects_regular_command_after_ssubscribe"],
    ),
    # APPLY and most reducers, FT.CONFIG, FT.HYBRID, FT.PROFILE, other languages and SVS-VAMANA indexes, which Holdfast lacks.
    **dict.fromkeys(
        ("test_search.py", "test_asyncio/test_search.py"),
        ["TestAggregations", "TestConfig", "TestHybridSearch", "TestProfile", "TestSearchLanguages", "TestSearchWithVamana"],
    ),
    # Measures the client's own sleep, to the hundredth of a second.
    "test_asyncio/test_lock.py": ["TestLock::test_blocking_timeout"],
}
NODES_APART = [f"tests/{part}::{name}" for part, names in _FIXED.items() for name in names]
# These expect a client without a protocol setting, which --protocol overrides.
NODES_APART.append("tests/test_search.py::TestSearchResp3BytesKeys::test_search_resp3_bytes_keys[default-resp3]")
NODES_APART.append("tests/test_search.py::TestSearchResp3BytesKeys::test_aggregate_resp3_bytes_keys[default-resp3]")
# What the suite itself leaves out for a server alone without TLS.
MARKS = "not onlycluster and not ssl and not cp_integration and not replica"


def parts(options):
    """The files of tests that are run, in order."""
    folders = {"tests": FILES_SHORT} if options.short else {"tests": FILES_WITHOUT_ASYNCIO, "tests/test_asyncio": FILES_WITH_ASYNCIO}
    return [f"{folder}/test_{name}.py" for folder, names in folders.items() for name in names if options.only in name]


def run_part(place, port, protocol, part):
    """The outcome of each test of a file: name to (state, text)."""
    results = place / f"results-{port}.xml"
    results.unlink(missing_ok=True)
    selection = " and ".join(f"not {word}" for word in WORDS_APART)
    url = f"redis://127.0.0.1:{port}"
    command = [place / "venv/bin/python", "-m", "pytest", "-q", "-p", "plugin", "-p", "no:cacheprovider", "--tb=line"]
    command += [part, "-k", selection, "-m", MARKS, f"--redis-url={url}/0", f"--redis-mod-url={url}"]
    command += [f"--protocol={protocol}", f"--junitxml={results}", "-c", str(HERE / "pytest.ini")]
    command += ["--rootdir", str(place)]
    command += [f"--deselect={node}" for node in NODES_APART]
    environment = {**os.environ, "PYTHONPATH": str(HERE), "HOLDFAST_PORT": str(port)}
    done = subprocess.run(command, cwd=place, env=environment, timeout=SECONDS_MAX, capture_output=True)
    # 1 means that tests have failed; any other status that they have not all run.
    if done.returncode not in (0, 1) or not results.exists():
        raise Missing(f"pytest did not run {part}:\n{done.stdout.decode()[-2000:]}{done.stderr.decode()[-2000:]}")
    outcomes = {}
    for case in xml.etree.ElementTree.parse(results).iter("testcase"):
        state, text = "ok", ""
        for child in case:
            if child.tag in ("failure", "error"):
                state, text = "fail", child.get("message", "")
            elif child.tag == "skipped":
                state, text = "skipped", child.get("message", "")
        classes = case.get("classname").split(".")[part.count("/") + 1 :]
        name = "::".join([*classes, case.get("name")])
        if outcomes.get(name, ("ok",))[0] != "fail":
            outcomes[name] = (state, text)
    return outcomes


def read_expected():
    """Which tests fail, and why: test to reason. A row holds for both protocols, with and without asyncio."""
    lines = EXPECTED.read_text().splitlines()
    return dict(line.split("\t") for line in lines if line and not line.startswith("#"))


def row_of(part, name):
    """How expected.tsv names a test: its file without the folder, and its function without class and parameters."""
    return f"{pathlib.Path(part).name}::{name.partition('[')[0].rpartition('::')[2]}"


def write_expected(rows, known):
    """Records what failed, with the reasons that are known already."""
    lines = ["# test\treason", *(f"{row}\t{known.get(row, NO_REASON)}" for row in sorted(rows))]
    EXPECTED.write_text("\n".join(lines) + "\n")


def run_file(place, options, protocol, part):
    """The outcomes of a file on a new server."""
    flavour = flavour_of(options.server)
    mode = ("--holdfast-compatibility", "8") if flavour.name == "holdfast" else ()
    # Some tests give a field 50 ms to live and expect it after several more writes. One sync of a busy disk takes longer.
    directory = tempfile.mkdtemp(dir="/dev/shm") if os.path.isdir("/dev/shm") else None
    with Server(flavour, mode="volatile", extra=mode, port=options.port, directory=directory, owned=True) as server:
        return run_part(place, server.port, protocol, part)


def run(options):
    """Runs everything; returns the exit status."""
    place, known = fetch(), read_expected()
    failed, ran, counts = {}, set(), {"ok": 0, "fail": 0, "skipped": 0}
    for protocol in [options.protocol] if options.protocol else ["3"] if options.short else ["2", "3"]:
        for part in parts(options):
            began = time.monotonic()
            outcomes = run_file(place, options, protocol, part)
            states = [state for state, _ in outcomes.values()]
            print(f"RESP{protocol} {part}: {states.count('ok')} passed, {states.count('fail')} failed, "
                  f"{states.count('skipped')} skipped, {time.monotonic() - began:.0f} s", flush=True)
            for name, (state, text) in outcomes.items():
                counts[state] += 1
                if state == "fail":
                    failed[row_of(part, name)] = f"RESP{protocol} {part}: {text[:300]}"
                if state != "skipped":
                    ran.add(row_of(part, name))
                if options.verbose and state != "ok":
                    print(f"    {state} {name}: {text[:300]}")
    if options.record:
        write_expected({*failed, *(set(known) - ran)}, known)
    worse = sorted(set(failed) - set(known))
    better = sorted(ran & set(known) - set(failed))
    for row in worse:
        print("WORSE", row, failed[row])
    for row in better:
        print("BETTER", row)
    print(f"{counts['ok']} passed, {counts['fail']} failed, {counts['skipped']} skipped; {len(worse)} fail unexpectedly")
    if counts["ok"] == 0:
        raise Missing("not one test ran")
    return 1 if worse or better else 0


def arguments():
    """Parses the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--port", type=int)
    parser.add_argument("--only", default="", help="files whose name contains this")
    parser.add_argument("--short", action="store_true", help="the main files, without asyncio and with RESP3")
    parser.add_argument("--protocol", choices=("2", "3"))
    parser.add_argument("--record", action="store_true", help="write expected.tsv")
    parser.add_argument("--verbose", action="store_true", help="print what failed or was skipped")
    return parser.parse_args()


def main():
    """Runs; says what is missing, never passes without it."""
    try:
        return run(arguments())
    except Missing as missing:
        print(f"!!! A PEER OR TOOL IS MISSING: {missing}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
