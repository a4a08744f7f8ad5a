"""What each kind of object may answer: the sequential behaviour that histories are compared with.

Caller: `checker.py`. A model is given a state and an operation, and returns the next state, or
`REJECTED` if the answer that the client got is impossible there. Where the answer is not known (the
operation's outcome is unknown) every answer is possible. States are hashable.
"""

from history import UNKNOWN, Operation

REJECTED = object()


class Register:
    """SET, GET, and a compare-and-set that answers what it found."""

    initial = None

    @staticmethod
    def step(state, operation):
        """`set (value)`, `get ()`, `cas (expected, new)` -> the value that was found."""
        known = operation.outcome != UNKNOWN
        if operation.kind == "set":
            return operation.arguments[0]
        if known and operation.result != state:
            return REJECTED
        if operation.kind == "get":
            return state
        expected, new = operation.arguments
        return new if state == expected else state

    @staticmethod
    def may_drop(operation, seen):
        """An outcome that is unknown, of a value that nobody ever saw, explains nothing."""
        value = operation.arguments[-1] if operation.arguments else None
        return operation.kind == "get" or value not in seen

    @staticmethod
    def seen_in(operation):
        """The values that an answer shows."""
        return () if operation.kind == "set" else (operation.result,)


class Session(Register):
    """A key or a hash field with a TTL. Its value may vanish at any moment, but never returns."""

    @staticmethod
    def step(state: str | None, operation: Operation) -> object:
        """`set (value)`; `get ()` -> the value or None, whether or not it renews the TTL."""
        if operation.kind == "set":
            return operation.arguments[0]
        return operation.result if operation.result in (state, None) else REJECTED


class Counter:
    """INCRBY and GET."""

    initial = 0

    @staticmethod
    def step(state, operation):
        """`add (n)` -> the sum behind it; `get ()` -> the sum."""
        total = state + operation.arguments[0] if operation.kind == "add" else state
        if operation.outcome != UNKNOWN and operation.result != total:
            return REJECTED
        return total

    @staticmethod
    def may_drop(operation, _seen):
        """Only a read that was not answered explains nothing."""
        return operation.kind == "get"

    @staticmethod
    def seen_in(_operation):
        """Sums do not name who made them."""
        return ()


class List:
    """RPUSH, LPUSH, LPOP (with or without waiting) and LRANGE of everything; elements are unique."""

    initial = ()

    @staticmethod
    def step(state, operation):
        """`rpush (x)` and `lpush (x)` -> length; `pop ()` -> the first or None; `all ()` -> everything."""
        if operation.kind == "rpush":
            result = state + operation.arguments
            answer = len(result)
        elif operation.kind == "lpush":
            result = operation.arguments + state
            answer = len(result)
        elif operation.kind == "pop":
            result, answer = state[1:], state[0] if state else None
        else:
            result, answer = state, state
        if operation.outcome != UNKNOWN and operation.result != answer:
            return REJECTED
        return result

    @staticmethod
    def may_drop(operation, _seen):
        """Only a read that was not answered explains nothing: lengths tell of all others."""
        return operation.kind == "all"

    @staticmethod
    def seen_in(_operation):
        """Not used: see `may_drop`."""
        return ()


class Bank:
    """Accounts under one transaction: the sum never changes."""

    ACCOUNTS = 4
    OPENING = 100
    initial = None

    @staticmethod
    def step(state, operation):
        """`open ()` -> True, once; `move (from, to, n)` -> both balances; `all ()` -> all balances, or None."""
        known = operation.outcome != UNKNOWN
        if operation.kind == "open":
            if state is None:
                return (Bank.OPENING,) * Bank.ACCOUNTS
            return REJECTED if known else state
        if operation.kind == "all":
            return REJECTED if known and operation.result != state else state
        if state is None:
            return REJECTED
        source, target, amount = operation.arguments
        balances = list(state)
        balances[source] -= amount
        balances[target] += amount
        if known and operation.result != (balances[source], balances[target]):
            return REJECTED
        return tuple(balances)

    @staticmethod
    def may_drop(operation, _seen):
        """Only a read that was not answered explains nothing."""
        return operation.kind == "all"

    @staticmethod
    def seen_in(_operation):
        """Balances do not name who made them."""
        return ()


MODELS = {"register": Register, "session": Session, "counter": Counter, "list": List, "bank": Bank}


def model_of(target):
    """The model of an object, which its name begins with."""
    return MODELS[target.split(":", 1)[0]]
