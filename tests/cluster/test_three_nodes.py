"""Runs the checks of three nodes as their clients see them."""

from pathlib import Path

import pytest
from servers.pinned import fill_npm_cache


@pytest.mark.parametrize("part", ["passing", "hand-over", "failover", "sentinel", "operating"])
def test_three_nodes(suite, part):
    fill_npm_cache(Path(__file__).with_name("ioredis"))
    suite(f"cluster --part {part}", npm_config_offline="true")
