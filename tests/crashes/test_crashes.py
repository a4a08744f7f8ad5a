"""Runs the audit of acknowledged writes."""

import pytest


# It bounds the delay of reads.
@pytest.mark.alone
def test_kills_and_power_cuts(suite):
    suite("crashes --mode fast")


def test_snapshots_under_crashes(suite):
    suite("crashes --mode snapshots --minutes 0.7")


# It bounds the time of a start.
@pytest.mark.alone
@pytest.mark.long
def test_many_power_cuts(suite):
    suite("crashes --mode long")


@pytest.mark.long
@pytest.mark.online
def test_mutants_are_caught(suite, mutant_server):
    suite("crashes --mode mutants", server=mutant_server)
