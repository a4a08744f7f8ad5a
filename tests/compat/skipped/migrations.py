"""MIGRATE: to servers of the same kind and of the other, to one that says no, and to one that says nothing.
Caller: `__main__.py`. What Redis does not promise (it stops for the whole transfer) it is not asked."""

import contextlib
import shutil
import socket
import threading

import redis

from place import Place, error_of, expect, expect_like, wait_for
from servers import flavour_of

_OTHER = "redis-server"
_LONG_MS = 60_000


@contextlib.contextmanager
def _pair(place, *options):
    """A source, and a target with options of its own: the server and a client of each."""
    with place.server() as (source, link), place.server(*options) as (target, far):
        yield (source, link), (target, far)


def _fill(link):
    """A key of each type and encoding, some with deadlines; their names."""
    link.set("number", 12345)
    link.set("text", "x" * 5000, px=600_000)
    link.rpush("list", *range(300), "y" * 9000)
    link.sadd("intset", *range(100))
    link.sadd("set", *[f"member {number}" for number in range(400)])
    link.hset("hash", mapping={"a": 1, "b": "two"})
    link.hset("large hash", mapping={f"field {number}": number for number in range(1000)})
    link.zadd("zset", {"a": 1.5, "b": -2})
    link.zadd("large zset", {f"m{number}": number / 7 for number in range(1000)})
    for number in range(50):
        link.xadd("stream", {"n": number, "square": number * number}, id=f"{number + 1}-0")
    link.xgroup_create("stream", "group", 0)
    link.xreadgroup("group", "someone", {"stream": ">"}, count=7)
    link.expire("large zset", 900)
    return sorted(link.keys("*"))


def _contents(link, key):
    read = {
        "string": link.get,
        "list": lambda key: link.lrange(key, 0, -1),
        "set": lambda key: sorted(link.smembers(key)),
        "hash": lambda key: sorted(link.hgetall(key).items()),
        "zset": lambda key: link.zrange(key, 0, -1, withscores=True),
        "stream": lambda key: (link.xrange(key), link.xpending(key, "group")),
    }
    return link.type(key), link.object("ENCODING", key), read[link.type(key)](key)


def _move_all(link, far, target):
    names = _fill(link)
    before = {name: _contents(link, name) for name in names}
    far.set("elsewhere", 1)
    for name in names[:3]:
        expect(link.migrate("127.0.0.1", target.port, name, 0, _LONG_MS), "OK", f"MIGRATE {name}")
    expect(link.migrate("127.0.0.1", target.port, names[3:], 0, _LONG_MS), "OK", "MIGRATE … KEYS")
    expect(link.dbsize(), 0, "keys left")
    expect({name: _contents(far, name) for name in names}, before, "what arrived")
    for name, seconds in (("text", 600), ("large zset", 900)):
        expect(seconds - 100 < far.ttl(name) <= seconds, True, f"the deadline of {name}")
    expect(far.ttl("list"), -1, "no deadline")


def keys_move_between_two_alike(place):
    """Every type arrives as it was, encodings and deadlines included."""
    with _pair(place) as ((_, link), (target, far)):
        _move_all(link, far, target)


def keys_move_to_the_other_kind(place):
    """To redis-server and back."""
    if shutil.which(_OTHER) is None:
        raise AssertionError(f"a peer is missing: {_OTHER} (Debian: redis-server)")
    with place.server() as (source, link), Place(flavour_of(_OTHER)).server(mode="volatile") as (target, far):
        _move_all(link, far, target)
        names = sorted(set(far.keys("*")) - {"elsewhere"})
        before = {name: _contents(far, name) for name in names}
        expect(far.migrate("127.0.0.1", source.port, names, 0, _LONG_MS), "OK", "the way back")
        expect({name: _contents(link, name) for name in names}, before, "what came back")


def options_of_migrate(place):
    """COPY, REPLACE, another database, names of which some are missing or taken."""
    with _pair(place) as ((_, link), (target, far)):
        to = ("MIGRATE", "127.0.0.1", target.port)
        link.mset({"a": "here", "b": "here", "c": "here"})
        far.set("b", "there")
        expect(link.execute_command(*to, "none", 0, 0), "NOKEY", "no such key")
        expect(link.execute_command(*to, "a", 0, 0, "COPY"), "OK", "COPY")
        expect((link.get("a"), far.get("a")), ("here", "here"), "a copy")
        expect_like(error_of(link, *to, "a", 0, 0), "Target instance replied with error: BUSYKEY*", "taken")
        expect(link.execute_command(*to, "a", 9, 0), "OK", "another database")
        expect(link.exists("a"), 0, "moved")
        refused = error_of(link, *to, "", 0, 0, "KEYS", "b", "none", "c")
        expect_like(refused, "Target instance replied with error: BUSYKEY*", "one of several is taken")
        expect((link.mget("b", "c"), far.mget("b", "c")), (["here", None], ["there", "here"]), "what was taken stays")
        expect(link.execute_command(*to, "b", 0, 0, "REPLACE"), "OK", "REPLACE")
        expect((link.get("b"), far.get("b")), (None, "here"), "replaced")
        link.set("b", 1)
        expect_like(error_of(link, *to, "b", 99, 0), "Target instance replied with error:*", "no such database")
        expect(link.get("b"), "1", "it stays")
        expect_like(error_of(link, *to, "b", 0, 0, "KEYS", "b"), "*must be set to the empty string", "key and KEYS")
        expect(error_of(link, *to, "b", 0, 0, "AUTH"), "syntax error", "AUTH of nothing")
        expect(error_of(link, *to, "b", "x", 0), "value is not an integer or out of range", "a database")


def migrate_logs_in(place):
    """AUTH and AUTH2, right and wrong; a user may move only keys that it may read and write."""
    with _pair(place, "--requirepass", "secret") as ((source, link), (target, _)):
        far = place.client(target, password="secret")
        far.execute_command("ACL", "SETUSER", "mover", "on", ">pw", "~*", "+restore", "+select")
        to = ("MIGRATE", "127.0.0.1", target.port, "k", 0, 0)
        link.set("k", "v")
        for wrong in ((), ("AUTH", "wrong"), ("AUTH2", "nobody", "pw"), ("AUTH2", "mover", "wrong")):
            expect_like(error_of(link, *to, *wrong), "Target instance replied with error: *", f"{wrong}")
            expect((link.get("k"), far.exists("k")), ("v", 0), "it stays")
        for right in (("AUTH", "secret"), ("AUTH2", "mover", "pw")):
            link.set("k", "v")
            expect(link.execute_command(*to, "REPLACE", *right), "OK", f"{right}")
            expect((link.exists("k"), far.get("k")), (0, "v"), "it went")
        link.mset({"k": 1, "mine": 2})
        link.execute_command("ACL", "SETUSER", "limited", "on", ">pw", "~mine", "+migrate")
        limited = place.client(source, username="limited", password="pw")
        denied = "this user has no permissions to access one of the keys used as arguments"
        expect_like(error_of(limited, *to), f"*{denied}", "a key that is not allowed")
        several = (*to[:3], "", 0, 0, "REPLACE", "AUTH", "secret", "KEYS", "mine", "k")
        expect_like(error_of(limited, *several), f"*{denied}", "one of several")
        expect(limited.execute_command(*several[:-1]), "OK", "what is allowed")


class _Mute:
    """A target that takes everything and answers when it is told to."""

    def __init__(self):
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.arrived = threading.Event()
        self._link = None
        self._thread = threading.Thread(target=self._take, daemon=True)
        self._thread.start()

    def _take(self):
        with contextlib.suppress(OSError):
            self._link, _ = self._listener.accept()
            self._link.settimeout(60)
            self._answer_until(b"SELECT")
            self._link.sendall(b"+OK\r\n")
            self._answer_until(b"RESTORE")
            self.arrived.set()

    def _answer_until(self, word):
        taken = b""
        while word not in taken:
            part = self._link.recv(65536)
            if not part:
                raise OSError("closed")
            taken += part

    def answer(self, text):
        self._link.sendall(text)

    def close(self):
        self._listener.close()
        if self._link is not None:
            self._link.close()


class _Call(threading.Thread):
    """A command whose reply, or error, is waited for later."""

    def __init__(self, link, *words):
        super().__init__(daemon=True)
        self._link, self._words, self.outcome = link, words, None
        self.start()

    def run(self):
        try:
            self.outcome = self._link.execute_command(*self._words)
        except redis.RedisError as error:
            self.outcome = str(error)

    def end(self):
        self.join(60)
        return self.outcome


@contextlib.contextmanager
def _on_its_way(place, *names):
    """Keys that are on their way to a server which says nothing yet: it, a client, MIGRATE's call."""
    with place.server() as (server, link):
        link.mset({name: "old" for name in names})
        target = _Mute()
        mover = place.client(server, socket_timeout=120)
        call = _Call(mover, "MIGRATE", "127.0.0.1", target.port, "", 0, _LONG_MS, "KEYS", *names)
        expect(target.arrived.wait(60), True, "the keys have arrived")
        yield server, target, link, call
        target.close()


def nobody_waits_for_a_mute_target(place):
    """Other clients are served while a target says nothing; when its time is over the key is still there."""
    with place.server() as (server, link):
        link.set("k", "v")
        target = _Mute()
        to = ("MIGRATE", "127.0.0.1", target.port, "k", 0)
        expect_like(error_of(link, *to, 100), "*error or timeout reading*", "no answer")
        expect(link.get("k"), "v", "it stays")
        target.close()
        expect_like(error_of(link, *to, 100), "*error or timeout writing*", "nobody there")
        expect_like(error_of(link, "MIGRATE", "no-such-host.invalid", 1, "k", 0, 100), "*error or timeout connecting*", "no such host")
    if place.flavour.name != "holdfast":
        return
    with _on_its_way(place, "k") as (_, target, link, call):
        for number in range(200):
            link.set(f"other {number}", number)
            expect(link.get("k"), "old", "a read of the key")
        expect(link.client_unblock(link.client_id()), 0, "another client")
        waiting = [client["id"] for client in link.client_list() if client["cmd"] == "migrate"]
        expect(link.client_unblock(waiting[0]), 0, "CLIENT UNBLOCK has no hold over it")
        expect(call.is_alive(), True, "MIGRATE waits")
        link.config_set("holdfast-migrations-max", 1)
        refused = error_of(link, "MIGRATE", "127.0.0.1", target.port, "other 1", 0, 100)
        expect_like(refused, "too many MIGRATE commands are under way*", "one more than may be")
        target.answer(b"+OK\r\n")
        expect(call.end(), "OK", "MIGRATE")
        expect(link.exists("k"), 0, "it went")


def writers_wait_for_a_key_on_its_way(place):
    """A write of a key on its way, a transaction and a script included, comes behind the move."""
    if place.flavour.name != "holdfast":
        return
    with _on_its_way(place, "a", "b", "c") as (server, target, link, call):
        script = "return redis.call('SET', KEYS[1], 'new')"
        multi = place.client(server, single_connection_client=True)
        multi.execute_command("MULTI")
        multi.execute_command("SET", "b", "new")
        calls = [
            _Call(place.client(server), "SETRANGE", "a", 3, "!"),
            _Call(multi, "EXEC"),
            _Call(place.client(server), "EVAL", script, 1, "c"),
        ]
        asked = {"setrange", "exec", "eval"}
        all_asked = wait_for(lambda: asked <= {client["cmd"] for client in link.client_list()}, 30)
        expect(all_asked, True, "all have asked")
        expect(link.mget("a", "b", "c"), ["old"] * 3, "nothing has changed")
        target.answer(b"+OK\r\n" * 3)
        expect(call.end(), "OK", "MIGRATE")
        for writer in calls:
            expect(writer.end() is not None, True, "a writer's reply")
        expect(link.mget("a", "b", "c"), ["\0\0\0!", "new", "new"], "written behind the move")


def a_key_that_changes_on_its_way_stays(place):
    """What a script changes without declaring it is not lost; what is deleted meanwhile is no error."""
    if place.flavour.name != "holdfast":
        return
    with _on_its_way(place, "a", "b", "c") as (_, target, link, call):
        link.eval("redis.call('APPEND', 'a', '!') redis.call('DEL', 'b')", 0)
        target.answer(b"+OK\r\n" * 3)
        expect_like(call.end(), "a key changed while it was sent*", "MIGRATE")
        expect(link.mget("a", "b", "c"), ["old!", None, None], "what stays")


def a_move_survives_a_crash(place):
    """The removal is in the log; and a crash before the target has answered loses nothing."""
    if place.flavour.name != "holdfast":
        return
    with _on_its_way(place, "a", "b") as (server, target, link, call):
        target.answer(b"+OK\r\n-ERR no room\r\n")
        expect_like(call.end(), "Target instance replied with error: ERR no room", "MIGRATE")
        server.kill()
        server.start()
        expect(link.mget("a", "b"), [None, "old"], "after a crash")
    with _on_its_way(place, "a") as (server, target, link, call):
        server.kill()
        expect_like(call.end(), "Connection*", "MIGRATE")
        server.start()
        expect(link.get("a"), "old", "never acknowledged")


def migrate_keeps_what_the_target_lacks(place):
    """Deadlines of fields move to a server that has them; another one refuses, and the key stays."""
    if place.flavour.name != "holdfast":
        return
    with _pair(place) as ((_, link), (target, far)):
        link.hset("h", mapping={"a": 1, "b": 2})
        link.execute_command("HEXPIRE", "h", 500, "FIELDS", 1, "a")
        expect(link.migrate("127.0.0.1", target.port, "h", 0, _LONG_MS), "OK", "MIGRATE")
        ttls = far.execute_command("HTTL", "h", "FIELDS", 2, "a", "b")
        expect((400 < ttls[0] <= 500, ttls[1]), (True, -1), "deadlines of fields")
        with Place(flavour_of(_OTHER)).server(mode="volatile") as (stock, _):
            refused = error_of(far, "MIGRATE", "127.0.0.1", stock.port, "h", 0, _LONG_MS)
            expect_like(refused, "Target instance replied with error: ERR *", "stock Redis 7.0")
            expect(far.hget("h", "a"), "1", "it stays")


def migrate_alone_not_inside(place):
    """What is not committed goes nowhere: a transaction and a script cannot send keys."""
    if place.flavour.name != "holdfast":
        return
    with _pair(place) as ((_, link), (target, far)):
        link.set("k", "v")
        pipe = link.pipeline(transaction=True)
        pipe.execute_command("MIGRATE", "127.0.0.1", target.port, "k", 0, 0)
        pipe.execute_command("MIGRATE", "127.0.0.1", target.port, "none", 0, 0)
        replies = pipe.execute(raise_on_error=False)
        expect_like(replies[0], "MIGRATE is not allowed in a transaction or script*", "in a transaction")
        expect(replies[1], "NOKEY", "no such key")
        script = f"return redis.call('MIGRATE', '127.0.0.1', '{target.port}', 'k', '0', '0')"
        expect_like(error_of(link, "EVAL", script, 0), "MIGRATE is not allowed in a transaction or script*", "in a script")
        expect((link.get("k"), far.dbsize()), ("v", 0), "nothing moved")


TESTS = [
    keys_move_between_two_alike,
    keys_move_to_the_other_kind,
    options_of_migrate,
    migrate_logs_in,
    nobody_waits_for_a_mute_target,
    writers_wait_for_a_key_on_its_way,
    a_key_that_changes_on_its_way_stays,
    a_move_survives_a_crash,
    migrate_keeps_what_the_target_lacks,
    migrate_alone_not_inside,
]
