"""What readers of Redis ask about its sharp edges, as far as one node can show it: docs/guarantees.md.

Caller: `__main__.py`.
"""

import threading
import time

from redis import ResponseError, WatchError

from world import Crowd, expect


def snapshot_without_a_fork(world):
    """A snapshot while every key is overwritten: no second process, and far from twice the memory."""
    link = world.client()
    keys, value = 60_000, "x" * 1000
    for start in range(0, keys, 1000):
        pipe = link.pipeline(transaction=False)
        for number in range(start, start + 1000):
            pipe.set(f"key:{number}", value)
        pipe.execute()
    before = world.server.status_kib("VmRSS")
    peak = before
    link.bgsave()
    for start in range(0, keys, 1000):
        pipe = link.pipeline(transaction=False)
        for number in range(start, start + 1000):
            pipe.set(f"key:{number}", value)
        pipe.execute()
        peak = max(peak, world.server.status_kib("VmRSS"))
    while link.info("persistence")["rdb_bgsave_in_progress"]:
        time.sleep(0.01)
    expect(link.info("persistence")["rdb_last_bgsave_status"], "ok", "the snapshot")
    expect(peak < before * 1.7, True, f"{peak} KiB at most, {before} KiB before")
    yield
    expect(world.client().dbsize(), keys, "keys afterwards")


def limiter_race(world):
    """A window's counter and its end in one transaction: whoever dies between the two, no counter lives for ever."""

    def call():
        link = world.client()
        for number in range(50):
            pipe = link.pipeline(transaction=True)
            pipe.set(f"window:{number % 5}", 0, ex=60, nx=True)
            pipe.incr(f"window:{number % 5}")
            pipe.execute()

    Crowd([call] * 8).join()
    yield
    link = world.client()
    expect([int(link.get(f"window:{number}")) for number in range(5)], [80] * 5, "calls in five windows")
    expect([0 < link.ttl(f"window:{number}") <= 60 for number in range(5)], [True] * 5, "windows that end")


def watch_contention(world):
    """Eight clients count up one key under WATCH: some fail and try again, none is lost or counted twice."""
    failures = []

    def count():
        link = world.client()
        done = 0
        while done < 25:
            pipe = link.pipeline(transaction=True)
            try:
                pipe.watch("counter")
                value = int(pipe.get("counter") or 0)
                pipe.multi()
                pipe.set("counter", value + 1)
                pipe.execute()
                done += 1
            except WatchError:
                failures.append(1)

    Crowd([count] * 8).join()
    yield
    expect(world.client().get("counter"), "200", "the counter")
    # Somebody wins in each round: who fails has been overtaken by one that did not.
    expect(len(failures) <= 7 * 200, True, f"{len(failures)} failures for 200 successes")


def half_a_second_of_script(world):
    """A script of 500 ms: others wait for it, as in Redis, and from `busy-reply-threshold` on they are told BUSY."""
    link = world.client()
    link.config_set("busy-reply-threshold", 100)
    answers, ended = [], threading.Event()

    def others():
        own = world.client()
        while not ended.is_set():
            try:
                # Not a write: one that shares the script's batch is answered only when the script ends.
                answers.append(own.get("other"))
            except ResponseError as error:
                answers.append(str(error).split(" ")[0])
            time.sleep(0.01)

    def script():
        text = "local now = function() local t = redis.call('TIME') return t[1] + t[2] / 1000000 end "
        try:
            world.client().eval(text + "local stop, n = now() + 0.5, 0 while now() < stop and n < 5000000 do n = n + 1 end return 1", 0)
        finally:
            ended.set()

    Crowd([others, script]).join()
    link.config_set("busy-reply-threshold", 5000)
    expect(set(answers) | {None}, {"BUSY", None}, "what another client was answered")
    yield


def caches_go_before_sessions(world):
    """volatile-ttl evicts what ends first: caches of a minute go, sessions of a day stay."""
    link = world.client()
    link.config_set("maxmemory-policy", "volatile-ttl")
    for number in range(500):
        link.set(f"session:{number}", "x" * 100, ex=86_400)
    limit = link.info("memory")["used_memory"] + 3_000_000
    link.config_set("maxmemory", limit)
    for start in range(0, 20_000, 500):
        pipe = link.pipeline(transaction=False)
        for number in range(start, start + 500):
            pipe.set(f"cache:{number}", "y" * 500, ex=60)
        pipe.execute()
    expect(link.info("stats")["evicted_keys"] > 0, True, "whether keys were evicted")
    link.config_set("maxmemory", 0)
    link.config_set("maxmemory-policy", "noeviction")
    yield
    expect(len(world.client().keys("session:*")), 500, "sessions that are left")
