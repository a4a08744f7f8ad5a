"""Taking a snapshot beside those that a node takes by itself."""

from .polling import wait_for
from .resp3 import Client, ReplyError


def save(node):
    """Takes one, after any that is in progress."""

    def has_saved():
        try:
            return client("SAVE")
        except ReplyError as error:
            assert "in progress" in str(error), error
            return False

    with Client(node.port) as client:
        wait_for(has_saved, "a snapshot", tolerated=())
