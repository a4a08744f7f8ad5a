"""What convicts a mutant, and what a long proof must have done."""

import pathlib
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from failures import Stuck, Wrong  # noqa: E402
from mutants import conviction  # noqa: E402
from nemesis import FAULTS  # noqa: E402
from runs import Totals  # noqa: E402


class Verdicts(unittest.TestCase):
    def test_only_what_is_wrong_convicts(self):
        trials = [("run 1", [Stuck("the cluster did not form")]), ("run 2", [AssertionError("nobody leads")])]
        self.assertIsNone(conviction(trials))
        self.assertEqual(conviction([*trials, ("run 3", [Stuck("late"), Wrong("lost\nlogs")])]), "convicted in run 3: lost")

    def test_an_hour_must_have_done_enough(self):
        totals = Totals()
        self.assertEqual(totals.shortfalls(59, FAULTS), [])
        self.assertEqual(len(totals.shortfalls(60, FAULTS)), 1 + len(FAULTS))
        totals.answered = 1_000_000
        totals.tally.effective.update({fault.name: 30 for fault in FAULTS})
        self.assertEqual(totals.shortfalls(60, FAULTS), [])

    def test_one_slow_healing_fails_a_long_proof(self):
        totals = Totals()
        totals.tally.seconds_to_write = [0.1, 3.1, 0.1]
        self.assertEqual(len(totals.shortfalls(1, FAULTS)), 1)
