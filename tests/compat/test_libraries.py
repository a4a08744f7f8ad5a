"""Runs redis-py's own suite, BullMQ and Redlock."""

from pathlib import Path

import pytest
from servers.network import online
from servers.pinned import fill_npm_cache

from .redis_py.package import fetch


@pytest.mark.parametrize("size", ["--short", pytest.param("", marks=pytest.mark.long)], ids=["short", "whole"])
def test_redis_py(suite, size):
    with online():
        fetch()
    suite(f"compat/redis_py {size}")


def test_bullmq_and_redlock(suite):
    fill_npm_cache(Path(__file__).with_name("bullmq"))
    suite("compat/bullmq --short", npm_config_offline="true")
