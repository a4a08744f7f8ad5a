"""Runs the checks of snapshots."""

import pytest

# The checks would otherwise build it, without a network.
pytestmark = pytest.mark.usefixtures("doctor")


def test_point_in_time_restore(suite):
    suite("snapshots --only restored")


def test_full_disk(suite):
    suite("snapshots --only full")


@pytest.mark.long
def test_all_checks(suite):
    suite("snapshots")
