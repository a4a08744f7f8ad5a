"""Compares random commands and the Lua environment with real servers."""

import pytest


@pytest.mark.parametrize(("reference", "commands"), [("redis-8", 6000), ("valkey-9", 1500)])
def test_random_commands(suite, reference, commands):
    suite(f"compat/differential --seed 1 --seconds 300 --successes 2 --against {reference} --commands {commands}")


def test_lua_environment(suite):
    suite("compat/lua")
