"""Runs the checks of three nodes as their clients see them."""

from pathlib import Path

import pytest
from servers.pinned import install_pinned


@pytest.mark.parametrize("part", ["passing", "hand-over", "failover", "sentinel", "operating"])
def test_three_nodes(suite, part):
    # This fills npm's cache, from which the suite installs.
    install_pinned("ioredis", Path(__file__).with_name("ioredis"))
    suite(f"cluster --part {part}", npm_config_offline="true")
