"""Runs three nodes under faults, and the tests of their checkers."""

import sys

import pytest


@pytest.mark.root
def test_scenarios_and_random_faults(suite):
    suite("faults --mode fast --change-stream always")


@pytest.mark.root
def test_with_io_threads(suite):
    suite("faults --without-scenarios --seconds 30 --change-stream never", HOLDFAST_IO_THREADS="4")


def test_the_checkers_reject_wrong_histories(run):
    run(sys.executable, "-m", "unittest", "test_checker", "test_cut", "test_verdicts", PYTHONPATH="tests/faults")


@pytest.mark.long
@pytest.mark.root
def test_ten_minutes(suite):
    suite("faults --mode long --minutes 10")


# It bounds the delay of writes.
@pytest.mark.alone
@pytest.mark.long
@pytest.mark.root
def test_with_read_leases(suite):
    suite("faults --read-leases --mode long --minutes 6")


@pytest.mark.alone
@pytest.mark.long
@pytest.mark.online
@pytest.mark.root
def test_mutants_are_caught(suite, mutant_server):
    suite("faults --mutant all", server=mutant_server)
