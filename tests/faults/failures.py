"""The two ways in which a run fails. Both fail a sound build; only the first convicts a mutant."""


class Wrong(AssertionError):
    """What no slow machine explains: something lost, stale or made up, or a node that ended or raised an alarm."""


class Stuck(AssertionError):
    """Something did not come about, or not in time. A plain `assert` that fails counts as this."""


def require(holds, otherwise):
    """Raises `Wrong` unless it holds."""
    if not holds:
        raise Wrong(otherwise)
