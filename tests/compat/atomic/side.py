"""The clients of one server: one runs the blocks, and the others subscribe, watch each key, and block on three keys."""

from servers.imports import importing_from
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import parse_info

from .blocks import ALL_KEYS, CHANNEL, KEYS, TAG

with importing_from("compat/differential"):
    from link import Link

_READS = {
    "string": "GET {}",
    "list": "LRANGE {} 0 -1",
    "set": "SMEMBERS {}",
    "zset": "ZRANGE {} 0 -1 WITHSCORES",
    "hash": "HGETALL {}",
    "stream": "XINFO STREAM {} FULL COUNT 0",
}
_CONTENTS = [
    *(_READS[kind].format(TAG + name) for kind, names in KEYS.items() for name in names),
    *(f"PEXPIRETIME {key}" for key in ALL_KEYS),
    f"HPEXPIRETIME {TAG}timed FIELDS 2 a b",
    "DBSIZE",
]
# The fields of XINFO that describe a server's own data structures or its clock.
_LOCAL_FIELDS = {"radix-tree-keys", "radix-tree-nodes", "seen-time", "active-time"}
_WAITS = (f"BLPOP {TAG}queue 0", f"BZPOPMIN {TAG}ranks 0", f"XREAD BLOCK 0 STREAMS {TAG}feed $")
_END = "end of the messages"


class Side:
    """Connects to `port`. Commands run at `leader_port`, which may be another node's."""

    def __init__(self, port, leader_port=None):
        self.actor, self._subscriber, self.admin = _connect(port), _connect(port), _connect(leader_port or port)
        self._watchers = {key: _connect(port) for key in ALL_KEYS}
        self._waiters = [_connect(port) for _ in _WAITS]
        self._subscriber.send([["PSUBSCRIBE", "__keyevent*", CHANNEL]])
        assert [self._subscriber.reply()[0] for _ in range(2)] == [">", ">"]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for link in (self.actor, self._subscriber, self.admin, *self._watchers.values(), *self._waiters):
            link.close()

    def run(self, commands):
        """Runs commands that must not fail."""
        replies = self.actor.all(commands)
        assert all(kind != "-" for kind, _ in replies), f"{commands}: {replies}"
        return replies

    def contents(self):
        replies = self.actor.all([line.split() for line in _CONTENTS])
        return {line: plain(reply) for line, reply in zip(_CONTENTS, replies, strict=True)}

    def messages(self):
        """What the subscriber has heard since the last call."""
        self.run([["PUBLISH", CHANNEL, _END]])
        return list(iter(lambda: plain(self._subscriber.reply())[-2:], [CHANNEL, _END]))

    def watch(self):
        for key, link in self._watchers.items():
            link.send([["WATCH", key]])
        assert all(link.reply() == ("+", "OK") for link in self._watchers.values())

    def failed_watches(self):
        """The keys whose watchers get nil from EXEC."""
        for link in self._watchers.values():
            link.send([["MULTI"], ["EXEC"]])
        replies = {key: [plain(link.reply()) for _ in range(2)] for key, link in self._watchers.items()}
        assert all(reply in (["OK", None], ["OK", []]) for reply in replies.values()), replies
        return [key for key, (_, reply) in replies.items() if reply is None]

    def block_waiters(self):
        for link, line in zip(self._waiters, _WAITS, strict=True):
            link.send([line.split()])
        wait_for(lambda: self.blocked_count() == len(_WAITS), "the clients to block")

    def blocked_count(self):
        return int(self.info("clients")["blocked_clients"])

    def wake_waiters(self, stream_id):
        """What each waiter has received: the value of a block, or else the one that this adds."""
        queue, ranks, feed = (TAG + name for name in ("queue", "ranks", "feed"))
        self.run([["RPUSH", queue, "none"], ["ZADD", ranks, "0", "none"], ["XADD", feed, stream_id, "field", "none"]])
        replies = [plain(link.reply()) for link in self._waiters]
        self.run([["DEL", queue, ranks], ["XTRIM", feed, "MAXLEN", "1"]])
        return replies

    def info(self, section):
        return parse_info(self.admin.ask(["INFO", section])[1])


def _connect(port):
    link = Link(port)
    link.socket.settimeout(WAIT_SECONDS_MAX)
    assert link.ask(["HELLO", "3"])[0] == "%"
    return link


def plain(reply):
    """A RESP3 reply without what two correct servers may differ in."""
    kind, value = reply
    if value is None:
        return None
    match kind:
        case "*" | ">":
            return [plain(element) for element in value]
        case "~":
            return sorted(map(plain, value))
        case "%":
            return {name: _field(name, plain(element)) for (_, name), element in value if name not in _LOCAL_FIELDS}
        case ",":
            return float(value)
        case "-":
            return ("error", value)
    return value


def _field(name, value):
    # A pending entry ends with the time of its last delivery and the number of deliveries.
    return [[*entry[:-2], entry[-1]] for entry in value] if name == "pending" else value
