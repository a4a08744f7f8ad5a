"""Runs the classic uses of Redis."""


def test_scenarios(suite):
    suite("scenarios --members 200000")
