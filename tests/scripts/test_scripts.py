"""Runs the hostile, long and durable scripts."""


def test_scripts(suite):
    suite("scripts")
