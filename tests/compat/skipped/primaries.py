"""The server under test follows a redis-server: REPLICAOF. Caller: `__main__.py`."""

import contextlib
import signal
import time

from place import Place, error_of, expect, expect_like, stat, wait_for
from replicas import contents, write_all_kinds
from servers import flavour_of

_LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function() return 1 end)"


def _redis(*options):
    options = ("--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes", *options)
    return Place(flavour_of("redis-server")).server(*options, mode="volatile")


def _is_up(link):
    return stat(link, "replication", "master_link_status") == "up"


def _catch_up(primary, link):
    expect(wait_for(lambda: _is_up(link), 30), True, "the link is up")
    primary.incr("mark")
    expect(primary.wait(1, 20_000), 1, "replicas that have all")


@contextlib.contextmanager
def _following(place):
    with _redis() as (source, primary), place.server("--replicaof", "127.0.0.1", str(source.port)) as (server, link):
        _catch_up(primary, link)
        yield source, primary, server, link


def data_move_in_from_a_running_server(place):
    """With both kinds of image, over a link that breaks; what WAIT has counted is there after a crash."""
    for diskless in ("yes", "no"):
        with _redis("--repl-diskless-sync", diskless, "--requirepass", "secret") as (source, _), place.server() as (server, _):
            primary, link = place.client(source, password="secret", db=3), place.client(server, db=3)
            write_all_kinds(primary, range(500))
            primary.function_load(_LIBRARY.format("before"))
            link.config_set("masterauth", "secret")
            link.replicaof("127.0.0.1", source.port)
            write_all_kinds(primary, range(500, 1000))
            _catch_up(primary, link)
            primary.client_kill_filter(_type="slave")
            write_all_kinds(primary, range(1000, 1200))
            primary.function_load(_LIBRARY.format("after"))
            _catch_up(primary, link)
            expect([stat(primary, "stats", name) for name in ("sync_full", "sync_partial_ok")], ["1", "1"], "synchronisations")
            expect(link.role()[:4], ["slave", "127.0.0.1", source.port, "connected"], "ROLE")
            expect_like(error_of(link, "SET", "k", "v"), "*read only replica*", "a write")
            expect_like(error_of(link, "EVAL", "redis.call('set', 'k', 'v')", 0), "*read only replica*", "a script's write")
            if place.flavour.name == "holdfast":
                server.kill()
                link = place.client(server.start(), db=3)
            link.replicaof("no", "one")
            expect(contents(link), contents(primary), "the data")
            expect([link.fcall(name, 0) for name in ("before", "after")], [1, 1], "functions")
            expect(link.set("k", "v"), True, "a write afterwards")


def a_source_address_and_a_binary_password(place):
    """The primary is called from `bind-source-addr` where that can be had, and told every byte of `masterauth`."""
    for wanted, seen in (("127.0.0.2", "127.0.0.2"), ("192.0.2.1", "127.0.0.1")):
        with _redis() as (source, primary), place.server("--bind-source-addr", wanted) as (_, link):
            primary.config_set("requirepass", "a\0b")
            link.config_set("masterauth", "a\0b")
            link.replicaof("127.0.0.1", source.port)
            _catch_up(primary, link)
            expect_like(stat(primary, "replication", "slave0"), f"ip={seen},*", "the replica")


def only_the_primary_lets_keys_expire(place):
    """A session that was prolonged in time stays, however late the replica hears of that."""
    with _following(place) as (_, primary, server, link):
        primary.set("session", "v", px=1500)
        _catch_up(primary, link)
        server.process.send_signal(signal.SIGSTOP)
        expect(primary.persist("session"), True, "it is prolonged in time")
        time.sleep(1.6)
        server.process.send_signal(signal.SIGCONT)
        _catch_up(primary, link)
        expect(link.get("session"), "v", "the session")
        primary.execute_command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        primary.pexpire("session", 100)
        _catch_up(primary, link)
        time.sleep(0.5)
        expect([link.get("session"), link.pfcount("session"), link.xread({"session": 0})], [None, 0, []], "what readers see")
        expect(link.dbsize(), primary.dbsize(), "keys, one of them overdue")


def messages_and_deliveries_come_from_the_primary(place):
    """An entry that a consumer has just got is not idle for long."""
    with _following(place) as (_, primary, _, link), link.pubsub() as subscriber:
        subscriber.subscribe("news")
        subscriber.get_message(timeout=10)
        primary.publish("news", "hello")
        expect(subscriber.get_message(timeout=10)["data"], "hello", "the message")
        primary.xadd("jobs", {"f": "v"})
        primary.xgroup_create("jobs", "workers", 0)
        primary.xreadgroup("workers", "one", {"jobs": ">"})
        _catch_up(primary, link)
        (pending,) = link.xpending_range("jobs", "workers", "-", "+", 10)
        expect(pending["time_since_delivered"] < 60_000, True, f"{pending} is recent")


def a_primary_replaces_a_copy_but_not_what_clients_wrote(place):
    """Not even if `replicaof` was left in the configuration. Redis does not promise that."""
    if place.flavour.name != "holdfast":
        return
    with _following(place) as (_, primary, server, link):
        primary.set("gone", 1)
        _catch_up(primary, link)
        server.kill()
        primary.rename("gone", "new")
        link = place.client(server.start())
        _catch_up(primary, link)
        expect(contents(link), contents(primary), "the second copy")
        link.replicaof("no", "one")
        link.set("own", "v")
        server.kill()
        link = place.client(server.start())
        expect(wait_for(lambda: "of its own" in stat(link, "replication", "master_link_error")), True, "it says why")
        expect((link.get("own"), _is_up(link)), ("v", False), "what was acknowledged, and the link")


def a_part_of_a_primarys_image_is_never_served(place):
    """The node dies while it loads one, and the primary is gone when it is back."""
    if place.flavour.name != "holdfast":
        return
    count = 300_000
    with _redis() as (source, primary), place.server() as (server, link):
        primary.execute_command("DEBUG", "POPULATE", count)
        link.replicaof("127.0.0.1", source.port)
        expect(wait_for(lambda: int(stat(link, "raft", "raft_batches_committed")) > 10, 60), True, "it loads")
        server.kill()
        source.kill()
        server.extra = ("--replicaof", "127.0.0.1", str(source.port))
        expect(place.client(server.start()).dbsize(), count, "keys")


TESTS = [
    data_move_in_from_a_running_server,
    a_source_address_and_a_binary_password,
    only_the_primary_lets_keys_expire,
    messages_and_deliveries_come_from_the_primary,
    a_primary_replaces_a_copy_but_not_what_clients_wrote,
    a_part_of_a_primarys_image_is_never_served,
]
