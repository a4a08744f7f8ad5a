"""Runs Redis's own Tcl suite, and what it skips for an external server."""

import pytest
from servers.network import online

from .tcl.suite import fetch


@pytest.fixture(scope="module", autouse=True)
def _downloaded():
    with online():
        fetch()


def test_fast_units(suite):
    suite("compat/tcl --units fast")


def test_with_io_threads(suite):
    units = ["protocol", "introspection", "multi", "pause", "pubsub", "querybuf", "tracking", "type/string"]
    # The suite expects commands on different connections to run in the order of sending, so it gets one I/O thread.
    suite("compat/tcl --units " + " ".join(f"unit/{unit}" for unit in units), HOLDFAST_IO_THREADS="2")


def test_slots_in_cluster_mode(suite):
    suite("compat/tcl --units slots --cluster-mode")


@pytest.mark.long
def test_what_it_skips(suite):
    suite("compat/skipped")


@pytest.mark.long
@pytest.mark.parametrize("place", ["", "--follower", "--cluster-mode"], ids=["one-node", "follower", "cluster-mode"])
def test_all_units(suite, place):
    suite(f"compat/tcl --all {place}")
