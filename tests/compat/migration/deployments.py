"""Deployments of Redis and Valkey to move from, and a ledger that writes to them."""

import binascii
import collections
import contextlib
import dataclasses
import itertools
import subprocess
import time

from servers import flavour_of
from servers.background import in_background
from servers.group import Node
from servers.polling import wait_for
from servers.process import free_port, temporary_directory
from servers.resp3 import Client, ReplyError

HOST = "127.0.0.1"
BUS_OFFSET = 50
SLOTS = ((0, 5460), (5461, 10922), (10923, 16383))
# A hash tag in each of those ranges.
BANKS = ("{b}", "{c}", "{a}")
TRANSFER = """
if redis.call('SADD', KEYS[1], ARGV[1]) == 1 then
    redis.call('HINCRBY', KEYS[2], 'from', -1)
    redis.call('HINCRBY', KEYS[2], 'to', 1)
end
"""


class Sources:
    """Starts servers of one release."""

    def __init__(self, reference, stack):
        self.binary, self.stack = reference.binary(), stack

    def server(self, *options, has_file=True):
        # A member of a cluster has room for fewer clients than a single server.
        options = ("--repl-diskless-sync-delay", "0", "--maxclients", "1000", *map(str, options))
        node = Node(self.binary, options=options, mode="volatile", port=free_port())
        if has_file:
            file = node.directory / "redis.conf"
            file.touch()
            node.flavour = dataclasses.replace(node.flavour, config_file=str(file))
        return self.stack.enter_context(node)

    def replica(self, primary, *options):
        replica = self.server("--replicaof", HOST, primary.port, *options)
        await_link(replica)
        return replica

    def sentinel(self, primary, replicas_count):
        directory = temporary_directory("sentinel")
        file = directory / "sentinel.conf"
        lines = (f"monitor old {HOST} {primary.port} 1", "down-after-milliseconds old 3000", "failover-timeout old 10000")
        file.write_text("".join(f"sentinel {line}\n" for line in lines))
        sentinel = Node(self.binary, options=("--sentinel",), mode="volatile", port=free_port(), directory=directory, owned=True)
        sentinel.flavour = dataclasses.replace(flavour_of(self.binary), config_file=str(file))
        self.stack.enter_context(sentinel)

        def known():
            return [it for it in sentinel.call("SENTINEL", "REPLICAS", "old") if dict(it)["master-link-status"] == "ok"]

        wait_for(lambda: len(known()) == replicas_count, "the Sentinel to know the replicas")
        return sentinel

    def cluster(self, spares_count=0):
        """Three masters, and then the nodes without slots."""
        options = ("--cluster-enabled", "yes", "--cluster-node-timeout", 3000, "--cluster-port")
        nodes = [self.server(*options, free_port() + BUS_OFFSET) for _ in range(3 + spares_count)]
        for epoch, (node, slots) in enumerate(zip(nodes, SLOTS), 1):
            node.call("CLUSTER", "SET-CONFIG-EPOCH", epoch)
            node.call("CLUSTER", "ADDSLOTSRANGE", *slots)
        for node, other in itertools.combinations(nodes, 2):
            node.call("CLUSTER", "MEET", HOST, other.port, other.port + BUS_OFFSET)
        ids = [node.call("CLUSTER", "MYID") for node in nodes]

        def is_formed(node):
            return "cluster_state:ok" in node.call("CLUSTER", "INFO") and all(it in node.call("CLUSTER", "NODES") for it in ids)

        wait_for(lambda: all(map(is_formed, nodes)), "the Redis Cluster")
        return nodes


class Ledger:
    """Makes transfers in each bank, at the server in `servers`, and repeats each until it is acknowledged."""

    def __init__(self, *servers):
        self.point_at(*servers)
        self.acknowledged = collections.Counter()
        self.longest_pause = 0

    def point_at(self, *servers):
        self.servers = dict(zip(BANKS, itertools.cycle(servers)))

    def running(self):
        return in_background(self._write)

    def _write(self, stopped):
        last = time.monotonic()
        for bank in itertools.cycle(BANKS):
            while not self._transfer(bank):
                if stopped.wait(0.005):
                    return
            self.longest_pause, last = max(self.longest_pause, time.monotonic() - last), time.monotonic()
            self.acknowledged[bank] += 1
            if stopped.wait(0.002):
                return

    def _transfer(self, bank):
        # Redis answers no client that CLIENT PAUSE holds.
        with contextlib.suppress(OSError, ReplyError), Client(self.servers[bank].port, timeout=0.1) as client:
            client("EVAL", TRANSFER, 2, f"{bank}ids", f"{bank}balances", self.acknowledged[bank])
            return True
        return False

    def advance(self):
        count = self.acknowledged.total()
        wait_for(lambda: self.acknowledged.total() >= count + 30, "more transfers")

    @contextlib.contextmanager
    def reporting_pause(self, step):
        self.advance()
        self.longest_pause = 0
        yield
        self.advance()
        print(f"\n{step}: the writer paused for {self.longest_pause * 1000:.0f} ms")

    def audit(self, server):
        for bank in BANKS:
            acknowledged = set(map(str, range(self.acknowledged[bank])))
            read = "return {redis.call('SMEMBERS', KEYS[1]), redis.call('HMGET', KEYS[2], 'from', 'to')}"
            ids, balances = server.call("EVAL_RO", read, 2, f"{bank}ids", f"{bank}balances")
            assert acknowledged and acknowledged <= set(ids)
            assert balances == [str(-len(ids)), str(len(ids))]


def slot_of(bank):
    return binascii.crc_hqx(bank.strip("{}").encode(), 0) % 16384


def await_info(server, **fields):
    wanted = {name: str(value) for name, value in fields.items()}
    wait_for(lambda: wanted.items() <= server.info().items(), f"{wanted} at {server.port}", pause_seconds=0.01)


def await_link(server, **fields):
    await_info(server, master_link_status="up", **fields)


def await_listed(primary, replica):
    wait_for(lambda: f"port={replica.port},state=online" in primary.call("INFO", "replication"), "the replica to be online")


def leader_of(nodes):
    """ROLE does not tell during a copy."""
    return wait_for(lambda: next((it for it in nodes if it.alive() and it.info()["raft_phase"] == "leading"), None), "a leader")


def kill_leader(nodes):
    """Kills and restarts it, and returns the next one."""
    old = leader_of(nodes)
    old.kill()
    old.start()
    return leader_of(nodes)


def fail_over(old, new):
    await_listed(old, new)
    old.call("FAILOVER", "TO", HOST, new.port)
    await_info(old, master_failover_state="no-failover")


def assert_equal(doctor, *servers):
    run = subprocess.run([doctor, "diff", *(f"redis://{it.address}" for it in servers)], capture_output=True, text=True, check=False)
    assert run.returncode == 0, run.stdout + run.stderr
