"""Compares the public Rust API with that of each release. It needs the git history."""

import fnmatch
import tomllib
from pathlib import Path

import pytest
from servers import repository_root
from servers.releases import COMMITS

from .compare import differences
from .rustdoc import FOLDER, Api, document, document_release

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.online]


@pytest.fixture(scope="module")
def current():
    return Api(document(repository_root(), FOLDER / "current"))


@pytest.mark.parametrize("version", COMMITS)
def test_the_differences_are_exactly_the_accepted_ones(version, current):
    found = differences(Api(document_release(version)), current)
    groups = tomllib.loads(Path(__file__).with_name("accepted.toml").read_text())["accepted"]
    patterns = [pattern for group in groups if version in group["releases"] for pattern in group["differences"]]
    matches = {pattern: fnmatch.filter(found, pattern.replace("[", "[[]")) for pattern in patterns}
    accepted = set().union(*matches.values())
    print(*sorted(accepted), f"{len(accepted)} accepted differences", sep="\n")
    problems = [f"BREAK {line}{found[line]}" for line in sorted(found.keys() - accepted)]
    problems += [f"STALE {it} is in accepted.toml, but is no difference" for it in patterns if not matches[it]]
    assert not problems, "\n".join(problems)
