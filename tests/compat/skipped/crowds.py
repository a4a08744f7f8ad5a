"""Closing the largest clients when all take too much (maxmemory-clients). Caller: `__main__.py`."""

import socket

from place import expect, stat, wait_for

_MIB = 1 << 20


def _names(link):
    return {one["name"] for one in link.client_list()}


def _send(server, name, data):
    """A connection with a name that has sent this."""
    link = socket.create_connection(("127.0.0.1", server.port), timeout=5)
    link.sendall(b"CLIENT SETNAME %s\r\n" % name.encode())
    expect(link.recv(100), b"+OK\r\n", "CLIENT SETNAME")
    link.sendall(data)
    return link


def _command(*words):
    return b"*%d\r\n%s" % (len(words), b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words))


def _large_word(size=20 * _MIB):
    """A command that lacks its end."""
    return b"*2\r\n$4\r\nECHO\r\n$%d\r\n" % size + b"x" * (size - 10)


def _large_transaction():
    return _command(b"MULTI") + _command(b"SET", b"k", b"x" * _MIB) * 20


def _many_channels():
    return b"".join(_command(b"SUBSCRIBE", b"c" * 1000 + b"%d" % number) for number in range(20_000))


def _many_watched_keys():
    return b"".join(_command(b"WATCH", b"k" * 100_000 + b"%d" % number) for number in range(200))


def _unread_replies():
    return _command(b"GET", b"large") * 400


def a_large_client_is_closed(place):
    """Whatever it is that makes it large; the others stay."""
    for what in (_large_word, _large_transaction, _many_channels, _many_watched_keys, _unread_replies):
        if what is _many_watched_keys and place.flavour.name == "redis":
            continue  # it counts their number, not their bytes
        with place.server("--maxmemory-clients", "10mb") as (server, link):
            link.client_setname("small")
            link.set("large", "x" * 100_000)
            try:
                other = _send(server, "large", what())
            except OSError:
                other = None  # it was closed while it sent
            closed = wait_for(lambda known=link: stat(known, "stats", "evicted_clients") == "1")
            expect(closed, True, f"whether a client was closed: {what.__name__}")
            expect(wait_for(lambda known=link: _names(known) == {"small"}), True, f"who is left: {what.__name__}")
            if other:
                other.close()


def no_evict_spares(place):
    """CLIENT NO-EVICT keeps the largest; a smaller one goes in its place."""
    with place.server() as (server, link):
        link.client_setname("control")
        link.client_no_evict("ON")
        spared = _send(server, "spared", _command(b"CLIENT", b"NO-EVICT", b"ON") + _large_word())
        others = [_send(server, f"other{number}", _large_word(4 * _MIB)) for number in range(2)]
        expect(wait_for(lambda: _names(link) == {"control", "spared", "other0", "other1"}), True, "all are there")
        link.config_set("maxmemory-clients", 8 * _MIB)
        expect(wait_for(lambda: _names(link) == {"control", "spared"}), True, "who is left")
        for one in [spared, *others]:
            one.close()


def only_as_many_as_needed(place):
    """The largest go first, and no more than needed."""
    with place.server() as (server, link):
        link.client_setname("control")
        link.client_no_evict("ON")
        # A buffer may be a little more than twice as large as what it holds, by how that has arrived.
        sizes = {"one": 1, "two": 6, "three": 8, "four": 20}
        links = [_send(server, name, _large_word(size * _MIB)) for name, size in sizes.items()]

        def has_arrived():
            seen = {one["name"]: int(one["qbuf"]) for one in link.client_list()}
            return all(seen.get(name, 0) >= size * _MIB - 10 for name, size in sizes.items())

        expect(wait_for(has_arrived), True, "all have sent what they send")
        total = sum(int(one["tot-mem"]) for one in link.client_list())
        largest = max(int(one["tot-mem"]) for one in link.client_list())
        link.config_set("maxmemory-clients", total - largest // 2)
        expect(wait_for(lambda: _names(link) == {"control", "one", "two", "three"}), True, "the largest is gone")
        expect(stat(link, "stats", "evicted_clients"), "1", "evicted_clients")
        link.config_set("maxmemory", 100 * _MIB)
        link.config_set("maxmemory-clients", "5%")
        expect(link.config_get("maxmemory-clients")["maxmemory-clients"], "5%", "a share of maxmemory")
        expect(wait_for(lambda: _names(link) == {"control", "one"}), True, "who is left of five megabytes")
        link.config_set("maxmemory-clients", 0)
        for one in links:
            one.close()


TESTS = [a_large_client_is_closed, no_evict_spares, only_as_many_as_needed]
