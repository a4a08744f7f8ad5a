"""Thousands of BullMQ jobs while the node is killed again and again: each is completed exactly once.

Caller: `__main__.py`.
"""

import collections
import random
import subprocess
import time

import redis
from servers import Server, free_port

CONCURRENCY = 50
KILLS = 5
# One of the kills keeps the node away for longer than that: then handlers must run again.
LOCK_MS = 3000
SECONDS_MAX = 600
PREFIX = "bull:storm:"


def runs_of(journal):
    """How often the handler has run, by job."""
    return collections.Counter(journal.read_text().split()) if journal.exists() else collections.Counter()


def active_at_death(server):
    """The jobs that the dead node's data call active: it is started where the workers do not look for it."""
    own_port, server.port = server.port, free_port(server.port + 1)
    try:
        server.start()
        return set(redis.Redis(port=server.port, decode_responses=True).lrange(PREFIX + "active", 0, -1))
    finally:
        server.kill()
        server.port = own_port


def kill_in_between(server, program, journal, jobs, chance):
    """Kills the node once in every part of the work; returns the jobs that were active, for each kill."""
    active = []
    # The long outage needs active jobs, and the workers can finish before a late kill.
    long_part = chance.randrange(KILLS - 2)
    for part in range(KILLS):
        after = jobs * (part + chance.uniform(0.1, 0.9)) / KILLS
        while runs_of(journal).total() < after:
            if program.poll() is not None:
                raise AssertionError(f"the workers ended with {program.returncode}, {len(active)} kills before the end")
            time.sleep(0.01)
        time.sleep(chance.uniform(0, 0.05))
        server.kill()
        active.append(active_at_death(server))
        if part == long_part:
            time.sleep(LOCK_MS / 1000 * 1.2)
        server.start()
    return active


def check_sets(client, jobs):
    """BullMQ's own books: every job in the set of the completed ones, once, and in none of the others."""
    expected = {f"n-{number}" for number in range(jobs)}
    completed = client.zrange(PREFIX + "completed", 0, -1)
    if len(completed) != jobs or set(completed) != expected:
        raise AssertionError(f"{len(completed)} of {jobs} jobs are in the set of completed ones")
    for name in ("wait", "paused", "active"):
        if left := client.lrange(PREFIX + name, 0, 9):
            raise AssertionError(f"{name} still holds {left}")
    for name in ("delayed", "failed", "prioritized", "waiting-children"):
        if left := client.zrange(PREFIX + name, 0, 9):
            raise AssertionError(f"{name} still holds {left}")
    counts = collections.Counter()
    for _, event in client.xrange(PREFIX + "events"):
        if event["event"] in ("added", "completed"):
            counts[event["event"], event["jobId"]] += 1
    wrong = {key: count for key, count in counts.items() if count != 1}
    if wrong or len(counts) != 2 * jobs:
        raise AssertionError(f"{len(counts)} events of {2 * jobs}; not once: {list(wrong.items())[:5]}")
    for number in range(jobs):
        result, ended = client.hmget(f"{PREFIX}n-{number}", "returnvalue", "finishedOn")
        if result != str(number * 2) or ended is None:
            raise AssertionError(f"job {number} holds {result!r}, finished on {ended!r}")


def check_runs(runs, active, jobs):
    """Handlers ran again only for jobs that were active at a kill, and once for each such kill at most."""
    if len(runs) != jobs:
        raise AssertionError(f"{len(runs)} of {jobs} jobs were handled")
    chances = collections.Counter(job for ids in active for job in ids)
    for job, count in runs.items():
        if count - 1 > chances[job]:
            raise AssertionError(f"{job} ran {count} times, and was active at {chances[job]} kills")
    again = runs.total() - jobs
    if again > CONCURRENCY * KILLS:
        raise AssertionError(f"{again} runs too many; {CONCURRENCY} at once were killed {KILLS} times")
    if again == 0:
        raise AssertionError("no handler ran again: nothing was learned of those that do")
    return again


def storm(flavour, program_folder, jobs):
    """Starts the node and the workers, kills the node, and reads the books."""
    seed = random.randrange(1 << 32)
    print(f"      seed {seed}", flush=True)
    with Server(flavour, extra=("--save", "")) as server:
        journal = server.directory.with_name(server.directory.name + ".journal")
        words = ["node", "storm.js", str(server.port), str(jobs), str(CONCURRENCY), str(LOCK_MS), str(journal)]
        began = time.monotonic()
        with subprocess.Popen(words, cwd=program_folder) as program:
            try:
                active = kill_in_between(server, program, journal, jobs, random.Random(seed))
                if status := program.wait(SECONDS_MAX):
                    raise AssertionError(f"the workers ended with {status}")
                took = time.monotonic() - began
                check_sets(redis.Redis(port=server.port, decode_responses=True), jobs)
                again = check_runs(runs_of(journal), active, jobs)
            finally:
                program.kill()
                journal.unlink(missing_ok=True)
        print(
            f"      {jobs} jobs in {took:.0f} s, {KILLS} kills with {[len(ids) for ids in active]} active jobs; "
            f"{again} handlers ran again, all of jobs that were active"
        )
