"""The clients: each does one operation after another on objects that many share, and notes all of it.

Caller: `__main__.py`. A client never repeats an operation. Refused, it tries another node with another
operation; left without an answer, it goes on under a new name, as the old one's call is still open.
Every value that is written is unique in its object, so that a read names the write that it saw.
Every other client has its reads answered by the node at hand (READONLY LINEARIZABLE), and is judged as the rest.
"""

import random
import threading
import time
import zlib

from cluster import PORT
from history import OK, REFUSED, UNKNOWN
from link import Link, LinkBroken, Refused
from models import MODELS, Bank

CALL_SECONDS_MAX = 1.5
# An object lives for so many operations: short histories are judged quickly, and unknown outcomes stay few.
_OPERATIONS_MAX = 120
_OBJECTS_OF_A_KIND = 3
# Shorter than the jumps of the clocks: none may make a key expire early.
_LONG_LIFE_MS = 1_800_000
# About the time between two operations on an object, so that sessions expire while they are read and renewed.
_SESSION_TTLS_MS = (2, 5, 10, 30, 100)
_LOOK_BACK = 0.03


class Declined(Refused):
    """The node answered well, and that nothing was done."""


COMPARE_AND_SET = """local found = redis.call('GET', KEYS[1])
if found == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2]) end
return found"""


class Board:
    """Which objects are in use, and which were."""

    def __init__(self):
        self._lock = threading.Lock()
        self._numbers = 0
        self._left = {}
        self._of_kind = {kind: [] for kind in MODELS}
        self.retired = []

    def unique(self):
        """A number that is given once."""
        with self._lock:
            self._numbers += 1
            return self._numbers

    def pick(self, random_):
        """An object to do something with. A used-up one is retired, and another takes its place."""
        kind = random_.choice(list(self._of_kind))
        with self._lock:
            if self.retired and random_.random() < _LOOK_BACK:
                return random_.choice(self.retired), True
            names = self._of_kind[kind]
            if len(names) < _OBJECTS_OF_A_KIND:
                self._numbers += 1
                names.append(self._name(kind, self._numbers))
                self._left[names[-1]] = _OPERATIONS_MAX
            name = random_.choice(names)
            self._left[name] -= 1
            if self._left[name] <= 0:
                names.remove(name)
                self.retired.append(name)
            return name, False

    def _name(self, kind, number):
        return f"{kind}:{number}"

    def all_names(self):
        """Every object that was ever used."""
        with self._lock:
            return self.retired + [name for names in self._of_kind.values() for name in names]


class Client(threading.Thread):
    """One client in a thread of its own, until `stop`."""

    def __init__(self, number, cluster, history, board, seed):
        super().__init__(daemon=True)
        self._number = number
        self._hosts = {node.number: node.host for node in cluster.nodes}
        self.history = history
        self.board = board
        self.random = random.Random(f"{seed}-{number}")
        self._lives = 0
        self._link = None
        self._node = number % len(self._hosts) + 1
        self._is_stopping = threading.Event()

    def stop(self):
        """Ends it after the operation that is under way."""
        self._is_stopping.set()

    def run(self):
        """Operations until the end."""
        while not self._is_stopping.is_set():
            target, is_retired = self.board.pick(self.random)
            kind = target.split(":")[0]
            if is_retired:
                self.read(target)
            else:
                getattr(self, f"_do_{kind}")(target)

    # ---- one operation --------------------------------------------------------------------------

    def attempt(self, target, kind, arguments, call):
        """Makes `call(link)` on the node at hand and notes what became of it. Returns whether it was answered, and the answer."""
        link = self._connected()
        if link is None:
            return False, None
        name = f"{self._number}.{self._lives}"
        operation = self.history.begin(name, target, kind, arguments, self._node)
        try:
            result = call(link)
        except Refused as refused:
            self.history.end(operation, REFUSED, note=str(refused))
            if not isinstance(refused, Declined):
                self._try_another(pause=0.01)
            return False, None
        except LinkBroken as broken:
            self.history.end(operation, UNKNOWN, note=str(broken))
            self._lives += 1
            self._try_another()
            return False, None
        self.history.end(operation, OK, result)
        return True, result

    def _connected(self):
        if self._link is None:
            try:
                self._link = Link(self._hosts[self._node], PORT, CALL_SECONDS_MAX)
                if self._number % 2:
                    self._link.call("READONLY", "LINEARIZABLE")
            except (LinkBroken, Refused):
                self._try_another(pause=0.02)
        return self._link

    def _try_another(self, pause=0.0):
        if self._link is not None:
            self._link.close()
            self._link = None
        time.sleep(pause)
        self._node = self.random.choice(list(self._hosts))

    def _transaction(self, commands):
        """A call that runs commands as one. MULTI's answer comes first, so that none is executed outside of it."""

        def call(link):
            link.call("MULTI")
            link.send(*commands, ("EXEC",))
            for _ in commands:
                try:
                    link.reply()
                except Refused:
                    pass  # EXEC will say so
            return link.reply()

        return call

    # ---- what is done with each kind ------------------------------------------------------------

    def read(self, target):
        """Reads all of an object."""
        kind = target.split(":")[0]
        if kind == "list":
            return self.attempt(target, "all", (), lambda link: tuple(map(text, link.call("LRANGE", target, 0, -1))))
        if kind == "bank":
            return self.attempt(target, "all", (), lambda link: balances(link.call("MGET", *accounts(target))))
        if kind == "session" and is_field(target):
            return self.attempt(target, "get", (), lambda link: text(link.call("HGET", target, "token")))
        if kind == "counter":
            return self.attempt(target, "get", (), lambda link: int(link.call("GET", target) or 0))
        return self.attempt(target, "get", (), lambda link: text(link.call("GET", target)))

    def _do_register(self, target):
        value = f"v{self.board.unique()}"
        choice = self.random.random()
        if choice < 0.4:
            self.read(target)
        elif choice < 0.7:
            extra = ("PX", _LONG_LIFE_MS) if self.random.random() < 0.5 else ()
            self.attempt(target, "set", (value,), lambda link: link.call("SET", target, value, *extra) == b"OK")
        elif choice < 0.85:
            answered, expected = self.read(target)
            if answered and expected is not None:
                words = ("EVAL", COMPARE_AND_SET, 1, target, expected, value)
                self.attempt(target, "cas", (expected, value), lambda link: text(link.call(*words)))
        else:
            self._watch_and_set(target, value)

    def _watch_and_set(self, target, value):
        def watched(link):
            link.call("WATCH", target)
            return text(link.call("GET", target))

        answered, found = self.attempt(target, "get", (), watched)
        if not answered:
            return
        transaction = self._transaction([("SET", target, value)])

        def call(link):
            if transaction(link) is None:
                raise Declined("a watched key changed")
            return found

        self.attempt(target, "cas", (found, value), call)

    def _do_session(self, target: str) -> None:
        value = f"s{self.board.unique()}"
        ttl, field = ("PX", self.random.choice(_SESSION_TTLS_MS)), ("FIELDS", 1, "token")
        choice = self.random.random()
        if choice < 0.6:
            self.read(target)
        elif choice < 0.8:
            words = ("HSETEX", target, *ttl, *field, value) if is_field(target) else ("SET", target, value, *ttl)
            self.attempt(target, "set", (value,), lambda link: link.call(*words))
        elif is_field(target):
            self.attempt(target, "get", (), lambda link: text(link.call("HGETEX", target, *ttl, *field)[0]))
        else:
            self.attempt(target, "get", (), lambda link: text(link.call("GETEX", target, *ttl)))

    def _do_counter(self, target):
        if self.random.random() < 0.3:
            self.read(target)
        else:
            amount = self.random.choice((1, 1, 1, 5))
            words = ("INCR", target) if amount == 1 else ("INCRBY", target, amount)
            self.attempt(target, "add", (amount,), lambda link: link.call(*words))

    def _do_list(self, target):
        value = f"e{self.board.unique()}"
        choice = self.random.random()
        if choice < 0.2:
            self.read(target)
        elif choice < 0.65:
            word = self.random.choice(("rpush", "rpush", "lpush"))
            self.attempt(target, word, (value,), lambda link: link.call(word, target, value))
        elif choice < 0.9:
            self.attempt(target, "pop", (), lambda link: text(link.call("LPOP", target)))
        else:
            self.attempt(target, "pop", (), lambda link: second(link.call("BLPOP", target, 0.1)))

    def _do_bank(self, target):
        keys = accounts(target)
        choice = self.random.random()
        if choice < 0.3:
            _, answer = self.read(target)
            if answer is None:
                self._open(target, keys)
            return
        source, sink = self.random.sample(range(Bank.ACCOUNTS), 2)
        amount = self.random.randint(1, 9)
        transfer = self._transaction([("DECRBY", keys[source], amount), ("INCRBY", keys[sink], amount)])

        # Where the bank is not open yet this makes accounts of its own: the client looks first.
        answered, before = self.read(target)
        if answered and before is not None:
            self.attempt(target, "move", (source, sink, amount), lambda link: tuple(transfer(link)))

    def _open(self, target, keys):
        """Opens a bank: once, whoever comes first."""
        words = ["MSETNX"]
        for key in keys:
            words += [key, Bank.OPENING]

        def call(link):
            if link.call(*words) != 1:
                raise Declined("somebody else opened it")
            return True

        self.attempt(target, "open", (), call)


def is_field(session: str) -> bool:
    """Half of the sessions are hash fields."""
    return zlib.crc32(session.encode()) % 2 == 1


def accounts(target):
    """The keys of a bank."""
    return [f"{target}:{number}" for number in range(Bank.ACCOUNTS)]


def text(data):
    """A string of the server as ours."""
    return None if data is None else data.decode()


def second(pair):
    """The element of a BLPOP's answer."""
    return None if pair is None else text(pair[1])


def balances(values):
    """All balances, or None while the bank is not open."""
    return None if None in values else tuple(map(int, values))
