"""The checker convicts histories that are wrong, and acquits those that only look so.

    python3 -m unittest discover -s tests/faults
"""

import pathlib
import random
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent))

from checker import check, check_object  # noqa: E402
from history import NEVER, OK, REFUSED, UNKNOWN, History, Operation  # noqa: E402
from models import MODELS  # noqa: E402


def done(kind, arguments, result, invoked, returned):
    """An operation that was answered."""
    return Operation("c", "t", kind, arguments, invoked, 0, result, returned, OK)


def lost(kind, arguments, invoked):
    """An operation of unknown outcome."""
    return Operation("c", "t", kind, arguments, invoked, 0, None, NEVER, UNKNOWN)


def judge(model, *operations):
    """Whether a history can be explained."""
    return check_object("t", list(operations), MODELS[model]) is None


class WrongHistories(unittest.TestCase):
    """Each is a fault that a database can have."""

    def test_a_lost_write(self):
        self.assertFalse(judge("register", done("set", (1,), True, 0, 1), done("get", (), None, 2, 3)))

    def test_a_stale_read(self):
        history = [
            done("set", (1,), True, 0, 1),
            done("set", (2,), True, 2, 3),
            done("get", (), 2, 4, 5),
            done("get", (), 1, 6, 7),
        ]
        self.assertTrue(judge("register", *history[:3]))
        self.assertFalse(judge("register", *history))

    def test_an_expired_session_that_returns(self) -> None:
        history = [
            done("set", (1,), True, 0, 1),
            done("get", (), 1, 2, 3),
            done("get", (), None, 4, 5),
            done("get", (), 1, 6, 7),
        ]
        self.assertTrue(judge("session", *history[:3]))
        self.assertFalse(judge("session", *history))

    def test_a_read_of_a_write_before_its_time(self):
        self.assertFalse(judge("register", done("get", (), 7, 0, 1), done("set", (7,), True, 2, 3)))

    def test_two_reads_see_two_writes_in_different_orders(self):
        history = [
            done("set", (1,), True, 0, 10),
            done("set", (2,), True, 0, 10),
            done("get", (), 1, 1, 2),
            done("get", (), 2, 3, 4),
            done("get", (), 1, 5, 6),
        ]
        self.assertTrue(judge("register", *history[:4]))
        self.assertFalse(judge("register", *history))

    def test_a_write_that_was_refused_and_is_seen(self):
        history = History()
        refused = history.begin("c", "register:1", "set", (9,))
        history.end(refused, REFUSED, note="CLUSTERDOWN")
        read = history.begin("c", "register:1", "get")
        history.end(read, OK, 9)
        self.assertEqual(len(check(history)), 1)

    def test_a_compare_and_set_that_two_win(self):
        first = done("set", (1,), True, 0, 1)
        one, two = done("cas", (1, 2), 1, 2, 9), done("cas", (1, 3), 1, 2, 9)
        self.assertTrue(judge("register", first, one))
        self.assertFalse(judge("register", first, one, two))

    def test_an_increment_that_was_done_twice(self):
        self.assertFalse(judge("counter", done("add", (1,), 1, 0, 1), done("get", (), 2, 2, 3)))

    def test_an_unknown_increment_that_was_done_twice(self):
        unknown = lost("add", (1,), 0)
        self.assertTrue(judge("counter", unknown, done("get", (), 1, 2, 3)))
        self.assertFalse(judge("counter", unknown, done("get", (), 2, 2, 3)))

    def test_a_lost_increment(self):
        history = [done("add", (1,), 1, 0, 1), done("add", (1,), 2, 2, 3), done("add", (1,), 2, 4, 5)]
        self.assertFalse(judge("counter", *history))

    def test_an_unknown_write_that_comes_and_goes(self):
        history = [lost("set", (1,), 0), done("get", (), 1, 2, 3), done("get", (), None, 4, 5)]
        self.assertFalse(judge("register", *history))

    def test_a_list_in_the_wrong_order(self):
        pushes = [done("rpush", ("a",), 1, 0, 1), done("rpush", ("b",), 2, 2, 3)]
        self.assertTrue(judge("list", *pushes, done("all", (), ("a", "b"), 4, 5)))
        self.assertFalse(judge("list", *pushes, done("all", (), ("b", "a"), 4, 5)))

    def test_an_element_that_is_taken_twice(self):
        history = [done("rpush", ("a",), 1, 0, 1), done("pop", (), "a", 2, 5), done("pop", (), "a", 3, 6)]
        self.assertFalse(judge("list", *history))

    def test_half_a_transfer(self):
        opened = done("open", (), True, 0, 1)
        unknown = lost("move", (0, 1, 5), 2)
        self.assertTrue(judge("bank", opened, unknown, done("all", (), (95, 105, 100, 100), 3, 4)))
        self.assertFalse(judge("bank", opened, unknown, done("all", (), (95, 100, 100, 100), 3, 4)))


class RightHistories(unittest.TestCase):
    """What a correct database may answer."""

    def test_an_unknown_write_may_take_effect_late_or_never(self):
        write = lost("set", (1,), 0)
        self.assertTrue(judge("register", write, done("get", (), None, 1, 2)))
        self.assertTrue(judge("register", write, done("get", (), None, 1, 2), done("get", (), 1, 3, 4)))

    def test_operations_at_the_same_time_come_in_any_order(self):
        pushes = [done("rpush", (name,), None, 0, 10) for name in "abc"]
        for length, push in enumerate(pushes, 1):
            push.result = length
        self.assertTrue(judge("list", *reversed(pushes), done("all", (), tuple("abc"), 11, 12)))

    def test_many_unknown_increments_are_decided_quickly(self):
        unknown = [lost("add", (1,), 0) for _ in range(60)]
        self.assertTrue(judge("counter", *unknown, done("get", (), 60, 1, 2)))
        self.assertFalse(judge("counter", *unknown, done("get", (), 61, 1, 2)))

    def test_random_runs_of_a_correct_object_are_acquitted_and_damaged_ones_mostly_not(self):
        convicted = 0
        for seed in range(60):
            history, reads = run_of_a_register(random.Random(seed))
            self.assertTrue(judge("register", *history), f"seed {seed}")
            reads[-1].result = -1
            convicted += not judge("register", *history)
        self.assertEqual(convicted, 60)


def run_of_a_register(random_):
    """A history made by choosing the moments of effect first."""
    history, state, reads = [], None, []
    for number in range(80):
        moment = 10.0 * number
        begin, end = moment - random_.uniform(0, 40), moment + random_.uniform(0, 40)
        if random_.random() < 0.5:
            state = number
            is_lost = random_.random() < 0.1
            history.append(lost("set", (number,), begin) if is_lost else done("set", (number,), True, begin, end))
        else:
            reads.append(done("get", (), state, begin, end))
            history.append(reads[-1])
    return history, reads


if __name__ == "__main__":
    unittest.main()
