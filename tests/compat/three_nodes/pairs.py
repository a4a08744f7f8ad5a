"""One client as a pair of connections, to redis-server and to a node, whose replies and messages are compared."""

import socket

from servers.imports import importing_from

with importing_from("compat/differential"):
    import compare
    from link import Link

_MESSAGE_KINDS = [("$", kind) for kind in ("message", "pmessage", "smessage")]


def differ(what, one, two):
    """The exception for two replies that differ."""
    return AssertionError("{}\n    redis    {}\n    holdfast {}".format(what, *compare.show(one, two)))


class Pair:
    """The connections, and the state of the session that decides what the client can do next."""

    def __init__(self, number, peer_port, node, node_port):
        self.number, self.node = number, node
        self.links = [Link(peer_port), Link(node_port)]
        self.peer_id = self.links[0].ask(["CLIENT", "ID"])[1]
        # The commands whose replies have not been read.
        self.unanswered = []
        self.messages = ([], [])
        # The key of a blocking command that has not returned.
        self.blocked_on = None
        self.reset()

    def reset(self):
        """Returns to the state of a new session."""
        self.protocol, self.database = 2, 0
        # The commands of the open transaction.
        self.queued = None
        # Pairs of the command that subscribed and its argument.
        self.subscriptions = set()

    def send(self, commands, answered=None):
        """Sends a pipeline. `answered` are those of its commands that get a reply, by default all."""
        for link in self.links:
            link.send(commands)
        self.unanswered += commands if answered is None else answered

    def receive(self, count=None):
        """Yields the oldest unanswered commands, by default all, each with its two replies."""
        for _ in range(len(self.unanswered) if count is None else count):
            words = self.unanswered.pop(0)
            yield words, self._reply(0), self._reply(1)

    def _reply(self, side):
        while _is_message(reply := self.links[side].reply()):
            self.messages[side].append(reply)
        return reply

    def compare_messages(self):
        """Waits for the messages that redis-server has delivered so far. Returns their number."""
        self.links[0].send([["PING"]])
        self._reply(0)
        expected, heard = self.messages
        while len(heard) < len(expected):
            heard.append(self.links[1].reply())
        if heard != expected:
            raise differ(f"the messages of client {self.number}", expected, heard)
        self.messages = ([], [])
        return len(heard)

    def half_close(self):
        """Only towards the node: redis-server would drop the replies that it has not sent yet."""
        self.links[1].socket.shutdown(socket.SHUT_WR)

    def expect_end(self):
        """The node must close the connection without sending more."""
        if rest := self.links[1].file.read():
            raise differ(f"the end of client {self.number}", b"", rest)

    def close(self):
        """Closes both connections."""
        for link in self.links:
            link.close()


def _is_message(reply):
    return reply[0] in "*>" and bool(reply[1]) and reply[1][0] in _MESSAGE_KINDS
