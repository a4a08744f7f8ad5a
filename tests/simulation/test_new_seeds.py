"""The long runs of the simulation and of the property tests. A failing seed is printed, and repeats the failure."""

import subprocess

import pytest
from servers import repository_root

pytestmark = [pytest.mark.long, pytest.mark.alone, pytest.mark.online]


@pytest.fixture(scope="module")
def commits_count():
    """Gives each commit new seeds."""
    return int(subprocess.check_output(["git", "rev-list", "--count", "HEAD"], cwd=repository_root()))


def test_plans(run):
    run("cargo", "test", "--profile", "simulation", "--package", "holdfast-simulation")


def test_campaign(run, commits_count):
    run("cargo", "simulate", "campaign", "--from", commits_count * 10_000, "--plans", 5000)


@pytest.mark.parametrize("number", [1, 2, 3])
def test_properties(run, commits_count, number):
    seed = f"{number}{commits_count}"
    print(f"PROPTEST_RNG_SEED={seed}")
    targets = ["--lib", "--test", "suite", "--test", "queries", "--test", "random_input"]
    run("cargo", "test", "--workspace", "--exclude", "holdfast-simulation", *targets, PROPTEST_RNG_SEED=seed)
