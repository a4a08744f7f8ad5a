"""Transfers on two shards, beside two archivers and a reader, under kills, pauses, failovers and slot moves."""

import collections
import random
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.shards import spread_tags

from .archives import Archive, Place, only, places

TAGS = spread_tags(2)
ACCOUNTS = "abcd"
FLAGS = ("--older-than", "200ms", "--file-bytes", 1000)
# Otherwise, on a slow machine, each run would find more to do than the last.
BACKLOG_MAX = 50
TRANSFER = """
redis.call('HINCRBY', KEYS[1], ARGV[2], -ARGV[4])
redis.call('HINCRBY', KEYS[1], ARGV[3], ARGV[4])
return redis.call('XADD', KEYS[2], '*', 'id', ARGV[1], 'from', ARGV[2], 'to', ARGV[3], 'amount', ARGV[4])
"""


class Bank:
    def __init__(self, archive, deployment, seed):
        self.archive, self.deployment, self.random = archive, deployment, random.Random(seed)
        self.acknowledged = dict.fromkeys(TAGS, 0)
        self.counts = collections.Counter()
        self.stopping = threading.Event()
        self.archivers, self.workers = {}, []

    def repeat(self, work, *arguments, pause_seconds):
        while not self.stopping.wait(pause_seconds):
            work(*arguments)

    def transfer(self, tag):
        number, bank = self.acknowledged[tag], f"{{{tag}}}"
        if self.deployment.call_by_key("XLEN", f"{bank}journal") >= BACKLOG_MAX:
            return
        arguments = (number, *self.random.sample(ACCOUNTS, 2), self.random.randint(1, 99))
        script = ("EVAL", TRANSFER, 2, f"{bank}balances", f"{bank}journal", *arguments)
        self.deployment.call_by_key("ONCE", f"{bank}once:{number}", 3_600_000, *script)
        self.acknowledged[tag] += 1

    def any_url(self):
        return f"redis://{self.random.choice([it for it in self.deployment.nodes if it.alive()]).address}"

    def run_archiver(self, name):
        scene, log = self.archive.scene, f"{name}.log"
        (scene.directory / log).unlink(missing_ok=True)
        self.archive.url = self.any_url()
        self.archivers[name] = scene.spawn(self.archive.command(*FLAGS), log)
        self.count(name, self.archivers[name].wait(3 * WAIT_SECONDS_MAX), scene.log(log))

    def run_reader(self):
        tag = self.random.choice(TAGS)
        acknowledged = self.acknowledged[tag]
        status, lines, messages = self.archive.try_read("--live", self.any_url(), key=f"{{{tag}}}journal")
        assert [int(line["fields"]["id"]) for line in lines] == [*range(len(lines))]
        assert status != 0 or (len(lines) >= acknowledged and not messages), (len(lines), acknowledged, messages)
        self.count("reader", status, messages)

    def count(self, name, status, output):
        """Only the death of the URL's node may fail a run."""
        if status == 4:
            assert "cannot connect" in output or "closed the connection" in output, output
        else:
            assert status in (0, -signal.SIGKILL), (status, output)
        self.counts[{0: name, 4: "outages"}.get(status, "kills")] += 1

    def wait(self, condition, what):
        # A worker ends early only with an exception, which `result` raises.
        wait_for(lambda: [it.result() for it in self.workers if it.done()] or condition(), what, tolerated=())

    def await_runs(self, *names):
        before = self.counts.copy()
        self.wait(lambda: all(self.counts[name] > before[name] for name in names), f"runs of {names}")

    def kill_archivers(self):
        wanted = self.counts["kills"] + 5

        def kill_one():
            self.stopping.wait(self.random.uniform(0, 0.2))
            self.random.choice([*self.archivers.values()]).kill()
            return self.counts["kills"] >= wanted

        self.wait(kill_one, "five kills")

    def pause_archiver(self):
        self.wait(lambda: self.archivers["first"].returncode is None, "a run to pause")
        paused = self.archivers["first"]
        paused.send_signal(signal.SIGSTOP)
        try:
            self.await_runs("second")
            self.await_runs("second", "reader")
        finally:
            paused.send_signal(signal.SIGCONT)

    def owner(self, tag):
        """The index of the group that has a bank."""
        key, groups = f"{{{tag}}}journal", self.deployment.groups

        def owners():
            return [index for index, group in enumerate(groups) if group.leader().call("KEYS", key)]

        return wait_for(owners, "the bank's shard")[0]

    def fail_over(self):
        group = self.deployment.groups[self.owner(self.random.choice(TAGS))]
        leader = group.leader()
        leader.kill()
        self.await_runs("first", "second", "reader")
        group.restart(leader)
        self.deployment.await_no_failed_node(self.deployment.groups)

    def move_slot(self):
        tag = self.random.choice(TAGS)
        target = 1 - self.owner(tag)
        self.deployment.move_slot(tag, target + 1)
        self.wait(lambda: self.owner(tag) == target, "the bank at the other shard")

    def suffer(self, rounds_count):
        with ThreadPoolExecutor(5) as pool:
            jobs = [(self.run_archiver, "first"), (self.run_archiver, "second"), (self.run_reader,)]
            self.workers = [pool.submit(self.repeat, *job, pause_seconds=0.05) for job in jobs]
            self.workers += [pool.submit(self.repeat, self.transfer, tag, pause_seconds=0.01) for tag in TAGS]
            try:
                for fault in [self.kill_archivers, self.pause_archiver, self.move_slot, self.fail_over] * rounds_count:
                    self.await_runs("first", "second")
                    fault()
            finally:
                self.stopping.set()
        for worker in self.workers:
            worker.result()

    def audit(self, tag):
        transfers = [line["fields"] for line in self.archive.read(key=f"{{{tag}}}journal")]
        assert [int(it["id"]) for it in transfers] == [*range(self.acknowledged[tag])]
        sums = collections.Counter()
        for it in transfers:
            sums.update({it["from"]: -int(it["amount"]), it["to"]: int(it["amount"])})
        balances = self.deployment.call_by_key("HGETALL", f"{{{tag}}}balances")
        assert {account: str(amount) for account, amount in sums.items()} == balances
        assert self.deployment.call_by_key("XLEN", f"{{{tag}}}journal") == 0


@only(Place.DIRECTORY)
def test_each_transfer_is_archived_once(scene, place, start_deployment):
    archive_under_faults(Archive(scene, place), start_deployment(2), seed=1, rounds_count=1)


@pytest.mark.parametrize("place", places())
def test_each_transfer_is_archived_once_in_eight_rounds(scene, place, start_deployment, seed):
    archive_under_faults(Archive(scene, place), start_deployment(2), seed, rounds_count=8)


def archive_under_faults(archive, deployment, seed, rounds_count):
    deployment.join_all()
    bank = Bank(archive, deployment, seed)
    for tag in TAGS:
        bank.transfer(tag)
    archive.url = bank.any_url()
    archive.run()
    bank.suffer(rounds_count)
    archive.run("--older-than", "0s")
    for tag in TAGS:
        bank.audit(tag)
    assert "warning" not in archive.check()
    print(f"{sum(bank.acknowledged.values())} transfers; runs: {dict(bank.counts)}")
