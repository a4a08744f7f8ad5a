"""What is compared less strictly with one peer only, each with its reason. Caller: `compare.py`."""

from typing import Any

import peers

Reply = tuple[str, Any]


def explains(words: list[str], one: Reply, two: Reply) -> bool:
    """Whether the peer's reply `one` and Holdfast's reply `two` differ for a known reason."""
    return False
