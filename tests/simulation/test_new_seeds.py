"""The long runs of the simulation and of the property tests. A failing seed is printed, and repeats the failure."""

import subprocess

import pytest
from servers import repository_root

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.online]

_FIRST_SEED_WITH_READ_LEASES = 10_000_000_000


@pytest.fixture(scope="module")
def commits_count():
    """Gives each commit new seeds."""
    return int(subprocess.check_output(["git", "rev-list", "--count", "HEAD"], cwd=repository_root()))


def test_pinned_seeds_and_scenarios(run):
    run("cargo", "test", "--profile", "simulation", "--package", "holdfast-simulation")


@pytest.mark.parametrize(
    ("offset", "arguments"),
    [
        (0, "--seeds 1000"),
        (0, "--seeds 100 --shards 3"),
        (0, "--seeds 300 --staged DisksFail"),
        (0, "--seeds 20 --staged TwinAsks"),
        (0, "--seeds 20 --staged RemovedNodeAsks"),
        (0, "--seeds 20 --staged AllDisksFail"),
        (0, "--seeds 20 --staged DiskKeepsFailing"),
        (0, "--seeds 24 --staged OldCopiesElect"),
        (_FIRST_SEED_WITH_READ_LEASES, "--seeds 300"),
        (_FIRST_SEED_WITH_READ_LEASES, "--seeds 40 --shards 3"),
    ],
)
def test_simulation(run, commits_count, offset, arguments):
    run("cargo", "simulate", "--from", offset + 1 + commits_count * 1000, *arguments.split())


@pytest.mark.parametrize("number", [1, 2, 3])
def test_properties(run, commits_count, number):
    seed = f"{number}{commits_count}"
    print(f"PROPTEST_RNG_SEED={seed}")
    targets = ["--lib", "--test", "suite", "--test", "queries", "--test", "random_input"]
    run("cargo", "test", "--workspace", "--exclude", "holdfast-simulation", *targets, PROPTEST_RNG_SEED=seed)
