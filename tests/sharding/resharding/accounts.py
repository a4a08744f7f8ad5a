"""The ledger: workers that repeat every write with ONCE until it is acknowledged, and so know each reply in advance.

Each hash tag has two accounts, a stream that journals their transfers, a list of jobs, and a lease with a short TTL.
"""

import time

from servers.imports import importing_from

with importing_from("faults"):
    from failures import Stuck, require
    from once_worker import OnceWorker

_PAUSE_SECONDS = 0.03
_BLOCK_MS = 500
# A shard's clock may differ from TIME, and from the clock of the shard before it, by this much.
_CLOCK_SLACK_MS = 500

_TRANSFER = """return {redis.call('DECRBY', KEYS[1], ARGV[1]), redis.call('INCRBY', KEYS[2], ARGV[1]),
redis.call('XADD', KEYS[3], ARGV[2], 'amount', ARGV[1]), redis.call('RPUSH', KEYS[4], ARGV[2])}"""
_RENEW = """local time = redis.call('TIME')
local now, before = time[1] * 1000 + math.floor(time[2] / 1000), redis.call('PEXPIRETIME', KEYS[1])
if before == -2 then redis.call('SET', KEYS[1], 'held') end
redis.call('PEXPIREAT', KEYS[1], string.format('%d', now + ARGV[1]))
return {now, before}"""


class Teller(OnceWorker):
    """Transfers by script and by transaction, repeats old transfers, and renews the lease."""

    def __init__(self, tag, cluster, seed):
        super().__init__("teller", tag, cluster, seed)
        self.total, self.transfers = 0, []
        self.expiries_count = 0
        self._lease_end_ms = None
        self.expect(b"OK", (*self.once(), "XGROUP", "CREATE", self.key("journal"), "readers", 0, "MKSTREAM"))

    def step(self):
        time.sleep(_PAUSE_SECONDS)
        choice = self.random.random()
        if choice < 0.6 or not self.transfers:
            self._transfer()
        elif choice < 0.75:
            # Its ONCE record has moved with the slot, so this returns the first reply and changes nothing.
            reply, commands = self.random.choice(self.transfers)
            self.expect(reply, *commands)
        else:
            self._renew()

    def _transfer(self):
        amount, entry = self.random.randint(1, 99), f"{len(self.transfers) + 1}-0"
        payer, payee, journal, jobs = map(self.key, ("payer", "payee", "journal", "jobs"))
        if self.random.random() < 0.5:
            commands = [(*self.once(), "EVAL", _TRANSFER, 4, payer, payee, journal, jobs, amount, entry)]
        else:
            commands = [self.once(), ("DECRBY", payer, amount), ("INCRBY", payee, amount)]
            commands += [("XADD", journal, entry, "amount", amount), ("RPUSH", jobs, entry)]
        reply = self.call(*commands)
        self.total += amount
        wanted = [-self.total, self.total, entry.encode()]
        require(reply[-4:-1] == wanted, f"transfer {entry} returned {reply}, not {wanted}")
        self.transfers.append((reply, commands))

    def _renew(self):
        """The lease keeps its exact expiry time across moves, and is gone after it and not before."""
        ttl_ms = self.random.choice((30, 100, 1000, 60_000))
        now_ms, found = self.call((*self.once(), "EVAL", _RENEW, 1, self.key("lease"), ttl_ms))
        end_ms, self._lease_end_ms = self._lease_end_ms, now_ms + ttl_ms
        if end_ms is None:
            require(found == -2, "the lease exists before it was taken")
        elif found == -2:
            require(now_ms >= end_ms - _CLOCK_SLACK_MS, f"the lease is gone {end_ms - now_ms} ms early")
            self.expiries_count += 1
        else:
            require(found == end_ms, f"the lease ends at {found}, not at {end_ms}")
            require(now_ms <= end_ms + _CLOCK_SLACK_MS, f"the lease is there {now_ms - end_ms} ms late")

    def audit(self, jobs_count, entries_count):
        """Checks all keys of the tag, given how much the consumers have received."""
        self.expect([b"%d" % -self.total, b"%d" % self.total], ("MGET", self.key("payer"), self.key("payee")))
        self.expect(len(self.transfers), ("XLEN", self.key("journal")))
        waiting = [b"%d-0" % number for number in range(jobs_count + 1, len(self.transfers) + 1)]
        self.expect(waiting, ("LRANGE", self.key("jobs"), 0, -1))
        pending = self.call(("XPENDING", self.key("journal"), "readers"))[0]
        require(pending == entries_count, f"{self.name}: {pending} entries are pending, not {entries_count}")
        reply, commands = self.transfers[0]
        self.expect(reply, *commands)


class Consumer(OnceWorker):
    """Blocks for the next transfer, and must get each one once and in order."""

    def __init__(self, role, tag, cluster, seed):
        super().__init__(role, tag, cluster, seed)
        self.received_count = 0

    def step(self):
        if (entry := self._receive()) is not None:
            self.received_count += 1
            require(entry == b"%d-0" % self.received_count, f"got {entry} as number {self.received_count}")


class ListConsumer(Consumer):
    def _receive(self):
        reply = self.call((*self.once(), "BLPOP", self.key("jobs"), _BLOCK_MS / 1000))
        return reply and reply[1]


class StreamConsumer(Consumer):
    def _receive(self):
        read = ("XREADGROUP", "GROUP", "readers", "reader", "COUNT", 1, "BLOCK", _BLOCK_MS)
        reply = self.call((*self.once(), *read, "STREAMS", self.key("journal"), ">"))
        return reply and reply[0][1][0][0]


class Ledger:
    """The workers of one hash tag."""

    def __init__(self, tag, cluster, seed):
        self.teller = Teller(tag, cluster, seed)
        self.consumers = [ListConsumer("popper", tag, cluster, seed), StreamConsumer("reader", tag, cluster, seed)]
        self.workers = [self.teller, *self.consumers]

    def audit(self):
        counts = [consumer.received_count for consumer in self.consumers]
        if not (self.teller.transfers and all(counts)):
            raise Stuck(f"{self.teller.name}: nothing was transferred or consumed")
        self.teller.audit(*counts)
