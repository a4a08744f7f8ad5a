"""Runs the test suites of Redis OM and RedisVL, from their source packages on PyPI.

Exactly the tests in `upstream/expected.tsv` must fail, each with the text that it lists. A skipped test counts as failed.
"""

import os
import subprocess
import sys
import tarfile
from importlib.metadata import distributions
from pathlib import Path
from xml.etree import ElementTree

import pytest
from servers import Server, flavour_of, repository_root
from servers.network import online
from servers.pinned import install_pinned

_UPSTREAM = Path(__file__).resolve().with_name("upstream")
_REDIS_PY = repository_root() / "tests" / "compat" / "redis_py"
_SECONDS_MAX = 600
# Redis OM's tests leave their indexes behind.
_OPTIONS = ("--holdfast-compatibility", "8", "--holdfast-search-indexes-max", "1000")

# The files that search. Others start programs, which the plugin cannot confine, or need embedding models, outside
# services, or commands and field types that Holdfast lacks.
_FILES = {
    "redis-om": (
        "bug_fixes datetime_date_fix datetime_fix examples find_query hash_field_expiration hash_model json_model "
        "knn_expression primary_key_loading pydantic_integrations redisvl_integration schema_migrator search_reply tag_separator"
    ),
    "redisvl": (
        "async_search_index bulk_operations field_modifier_ordering_integration flow flow_async key_separator_handling "
        "multi_field_sorting_integration multi_prefix search_index search_results "
        "skip_decode_fields_integration stopwords_integration unf_noindex_integration withsuffixtrie_integration"
    ),
}


@pytest.mark.long
@pytest.mark.parametrize("library", _FILES)
def test_only_the_expected_tests_fail(server, packages, tmp_path, library):
    paths = [str(place / "python") for place in (packages, install_pinned("search-suites", _UPSTREAM))]
    tests = _download_tests(library, paths, tmp_path)
    cases = _run(server, paths, tests.parent, [min(tests.rglob(f"test_{name}.py")) for name in _FILES[library].split()])
    failures = {f"{library} {_name(case)}": "".join(case.itertext()) for case in cases if len(case) > 0}
    print(f"{library}: {len(cases) - len(failures)} of {len(cases)} tests pass")
    lines = (_UPSTREAM / "expected.tsv").read_text().splitlines()
    expected = dict(line.split("\t") for line in lines if line.startswith(f"{library} "))
    worse = [f"WORSE {test}\n{text}" for test, text in failures.items() if test not in expected or expected[test] not in text]
    better = [f"BETTER {test}" for test in expected if test not in failures]
    assert not worse + better, "\n".join(worse + better)


def _download_tests(library: str, paths: list[str], place: Path) -> Path:
    """Those of the installed version. Both suites import themselves as `tests`."""
    [installed] = distributions(name=library, path=paths)
    pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--no-binary", library]
    with online():
        subprocess.run([*pip, f"{library}=={installed.version}"], cwd=place, check=True, timeout=_SECONDS_MAX)
    [archive] = place.iterdir()
    with tarfile.open(archive) as package:
        package.extractall(place, filter="data")
    [tests] = place.glob("*/tests*")
    return tests.rename(tests.with_name("tests"))


def _run(binary: str, paths: list[str], place: Path, files: list[Path]) -> list[ElementTree.Element]:
    """The JUnit element of each test. It is empty if the test has passed."""
    command = [sys.executable, "-S", "-m", "pytest", "-p", "one_server", "-c", _REDIS_PY / "pytest.ini", "--rootdir", place]
    command += ["--tb=native", "--junitxml=results.xml", *files]
    with Server(flavour_of(binary), extra=_OPTIONS) as server:
        environment = {
            "PYTHONPATH": os.pathsep.join([*paths, str(_UPSTREAM), str(_REDIS_PY)]),
            "HOLDFAST_PORT": str(server.port),
            "REDIS_OM_URL": f"redis://127.0.0.1:{server.port}?decode_responses=True",
        }
        done = subprocess.run(command, cwd=place, env=environment, timeout=_SECONDS_MAX, capture_output=True, text=True, check=False)
    # 1 means that tests have failed; any other status that they have not all run.
    assert done.returncode in (0, 1), done.stdout + done.stderr
    assert (place / "results.xml").exists(), done.stdout + done.stderr
    return list(ElementTree.parse(place / "results.xml").iter("testcase"))


def _name(case: ElementTree.Element) -> str:
    return f"{case.attrib['classname'].rpartition('.')[2]}::{case.attrib['name']}"
