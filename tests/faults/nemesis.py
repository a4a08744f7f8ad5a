"""What goes wrong, when, and whether it had an effect.

Caller: `__main__.py`. A round begins one fault or two, lets them stand for a while, ends them, and
measures how long it takes until writes are acknowledged again. Each fault is a class: `begin` does it,
`end` undoes it and says whether it was effective. What a correct cluster must not do, such as ending by
itself or not writing again, is a finding.
"""

import subprocess
import time
from collections import Counter
from dataclasses import dataclass, field

from failures import Stuck, Wrong

_WRITING_AGAIN_SECONDS_MAX = 20.0
_WORTH_SAYING_SECONDS = 2.0
_STOP_SECONDS_MAX = 15.0
_TWO_AT_ONCE = 0.35
_HOUR_NS = 3_600_000_000_000


class Fault:
    """One fault on one node or on all of them."""

    name = "nothing"
    seconds = (0.8, 2.0)

    def __init__(self, cluster, random, leader):
        self.cluster = cluster
        self.random = random
        self.leader = leader or random.choice(cluster.nodes)
        self.others = [node for node in cluster.nodes if node is not self.leader]
        self.victim = self.leader if random.random() < 0.65 else random.choice(self.others)
        self.detail = f"node {self.victim.number}{' (leader)' if self.victim is leader else ''}"
        self.was_effective = False
        self.outcome = None  # what is worth saying at its end
        self.finding = None

    def begin(self):
        """Does it."""

    def end(self):
        """Undoes it; the process may have been ended by another fault meanwhile."""


class Kill(Fault):
    """SIGKILL of one node, or of all."""

    name = "kill -9"
    seconds = (0.1, 1.6)

    def begin(self):
        victims = self.cluster.nodes if self.random.random() < 0.15 else [self.victim]
        self.was_effective = any(node.is_alive() for node in victims)
        for node in victims:
            node.kill()


class Stop(Fault):
    """SIGTERM: the node ends in order, and leaves nothing undecided that it can decide."""

    name = "stop in order"
    seconds = (0.3, 2.0)

    def begin(self):
        self.victim.may_die = True
        self.is_asked = self.victim.is_alive() and not self.victim.is_paused
        if self.is_asked:
            self.victim.process.terminate()

    def end(self):
        if not self.is_asked:
            return
        try:
            self.was_effective = self.victim.process.wait(_STOP_SECONDS_MAX) == 0
        except subprocess.TimeoutExpired:
            self.finding = Stuck(f"node {self.victim.number} did not end within {_STOP_SECONDS_MAX} s of SIGTERM\n{self.victim.log_tail()}")
        self.victim.kill()


class Pause(Fault):
    """SIGSTOP for longer than the lease, then SIGCONT."""

    name = "pause"
    seconds = (0.7, 2.5)

    def begin(self):
        self.was_effective = self.victim.is_alive()
        self.victim.pause()

    def end(self):
        self.victim.go_on()


class Isolation(Fault):
    """A node that no other reaches, while clients do."""

    name = "full partition"
    seconds = (0.8, 3.5)
    percent = 100

    def links(self):
        """Which directions are cut."""
        return self.cluster.network.isolating(self.victim.number)

    def begin(self):
        self.cluster.network.drop(self.links(), self.percent)

    def end(self):
        self.was_effective = self.cluster.network.heal() > 0


class OneWay(Isolation):
    """Packets pass in one direction only: from a node, to it, or not between two of them."""

    name = "one-way partition"

    def links(self):
        here = self.victim.number
        others = [number for number in self.cluster.network.nodes if number != here]
        shape = self.random.choice(("mute", "deaf", "one link"))
        self.detail += f", {shape}"
        if shape == "mute":
            return [(here, other) for other in others]
        if shape == "deaf":
            return [(other, here) for other in others]
        return [(here, self.random.choice(others))]


class Lossy(Isolation):
    """A share of the packets to and from a node is lost."""

    name = "lossy partition"

    def begin(self):
        self.percent = self.random.choice((15, 30, 50))
        super().begin()


class SlowNetwork(Fault):
    """A node sends slowly, through a long queue."""

    name = "slow network"
    seconds = (1.0, 3.0)

    def begin(self):
        self.cluster.network.slow(self.victim.number, self.random.choice(("200kbit", "1mbit")))
        self.was_effective = self.victim.is_alive()

    def end(self):
        self.cluster.network.heal()


class PowerLoss(Fault):
    """One node loses its power, and what it had not synced."""

    name = "power loss of one"
    seconds = (0.1, 1.2)

    def victims(self):
        """Who loses it."""
        return [self.victim]

    def begin(self):
        victims = self.victims()
        # With syncs that take their time, something is under way at any moment.
        for node in victims:
            node.control.order(sync_pause_us=20_000)
        time.sleep(self.random.uniform(0.03, 0.08))
        for node in victims:
            if node.is_alive():
                node.process.kill()  # all at one moment
        undone = [node.lose_power(self.random) for node in victims]
        for node in victims:
            node.control.order(sync_pause_us=0)
        self.was_effective = sum(undone) > 0
        self.detail += f", {undone} undone"


class PowerLossOfAll(PowerLoss):
    """All nodes lose it at once."""

    name = "power loss of all"

    def victims(self):
        self.detail = "all"
        return self.cluster.nodes


class DiskFull(Fault):
    """No file grows, none can be made."""

    name = "disk full"
    seconds = (1.5, 4.0)

    def begin(self):
        self.before = self.victim.control.count("growths_refused")
        self.victim.control.order(is_full=1)

    def end(self):
        self.was_effective = self.victim.control.count("growths_refused") > self.before
        self.victim.control.order(is_full=0)


class SyncFails(Fault):
    """Each fsync answers EIO, and what was written since the last good one is gone: on one node, or on two."""

    name = "fsync EIO"
    seconds = (0.6, 1.5)

    def begin(self):
        self.victims = [self.victim, self.random.choice(self.others)] if self.random.random() < 0.5 else [self.victim]
        self.before = sum(node.control.count("syncs_failed") for node in self.victims)
        for node in self.victims:
            node.may_die = node.had_failing_syncs = True
            node.control.order(sync_fails=1)

    def end(self):
        self.was_effective = sum(node.control.count("syncs_failed") for node in self.victims) > self.before
        for node in self.victims:
            node.lose_power(self.random)
            node.control.order(sync_fails=0)


class SlowSync(Fault):
    """A disk whose syncs take long."""

    name = "slow fsync"
    seconds = (1.0, 3.0)

    def begin(self):
        self.before = self.victim.control.count("syncs_slowed")
        self.victim.control.order(sync_pause_us=self.random.choice((50_000, 200_000, 1_500_000)))

    def end(self):
        self.was_effective = self.victim.control.count("syncs_slowed") > self.before
        self.victim.control.order(sync_pause_us=0)


class ClockJump(Fault):
    """The wall clock of a node jumps by an hour, and back. Some jumps are of a minute: those are not counted."""

    name = "clock jump"
    seconds = (0.5, 3.0)

    def begin(self):
        self.before = self.victim.control.count("clocks_shifted")
        for node in self.cluster.nodes:
            node.had_wrong_clock = True
        self.jump_ns = _HOUR_NS if self.random.random() < 0.75 else _HOUR_NS // 60
        self.victim.control.order(clock_offset_ns=self.random.choice((-1, 1)) * self.jump_ns)

    def end(self):
        self.was_effective = self.jump_ns == _HOUR_NS and self.victim.control.count("clocks_shifted") > self.before
        self.victim.control.order(clock_offset_ns=0)


class BitRot(Fault):
    """One bit of a stopped node's log turns. The node must notice; then its disk is mended."""

    name = "bit rot"
    seconds = (0.1, 0.5)

    def begin(self):
        self.victim.kill()
        self.victim.shim.reset()
        self.place = self.flip()

    def flip(self):
        """Turns one bit well before the end of the log; returns where, what was there, and the file up to that byte."""
        written = [place for place in map(written_part, (self.victim.directory / "wal").glob("*.seg")) if place]
        if not written:
            return None
        path, size = self.random.choice(sorted(written))
        with open(path, "r+b", buffering=0) as file:
            for _ in range(50):
                at = self.random.randrange(4096, size - 32 * 4096)
                file.seek(at)
                old = file.read(1)
                if old != b"\0":
                    file.seek(at)
                    file.write(bytes((old[0] ^ 1 << self.random.randrange(8),)))
                    return path, at, old, path.read_bytes()[: at + 1]
        return None

    def end(self):
        if self.place is None:
            return
        path, at, old, damaged = self.place
        self.victim.damaged_segments.add(path.name)
        # Before the first frame's nonce, the byte may belong to a frame that begins, and is reported, a segment earlier.
        if damaged.find(damaged[24:32], 4096) < 0:
            self.victim.damaged_segments.add(f"{int(path.stem, 16) - 1:016x}.seg")
        named_before = self.victim.count_lines(path.name)
        self.victim.may_die = True
        self.victim.start()
        self.victim.may_die = True
        deadline = time.monotonic() + 3.0
        while self.victim.is_alive() and time.monotonic() < deadline:
            time.sleep(0.02)
        has_ended = not self.victim.is_alive()
        self.victim.kill()
        self.was_effective = self.victim.count_lines(path.name) > named_before
        # A node that ran had no need of that byte, and may have reused the segment since.
        if has_ended or path.exists() and path.read_bytes().startswith(damaged):
            with open(path, "r+b", buffering=0) as file:
                file.seek(at)
                file.write(old)
        outcome = "reported by name" if self.was_effective else "ended for another reason" if has_ended else "not read"
        self.outcome = f"{path.name} byte {at}: {outcome}"


def written_part(path):
    """A segment file that holds a long part of the log, and how many bytes of it; None for others.

    Files kept for reuse hold old records too, under a name that is not their header's. Each frame repeats
    its segment's nonce, so the last of them is where the new ones end (`wal/src/segment.rs`).
    """
    content = path.read_bytes()
    sequence, nonce = content[8:16], content[24:32]
    if int.from_bytes(sequence, "little") != int(path.stem, 16):
        return None
    size = content.rfind(nonce)
    return (path, size) if size > 64 * 4096 else None


FAULTS = (
    *(Kill, Stop, Pause, Isolation, OneWay, Lossy, SlowNetwork, PowerLoss, PowerLossOfAll),
    *(DiskFull, SyncFails, SlowSync, ClockJump, BitRot),
)


@dataclass
class Tally:
    """What was done to the cluster, and what it did that it must not."""

    begun: Counter = field(default_factory=Counter)
    effective: Counter = field(default_factory=Counter)
    pairs: Counter = field(default_factory=Counter)
    exercised: Counter = field(default_factory=Counter)
    seconds_to_write: list = field(default_factory=list)
    findings: list = field(default_factory=list)


class Nemesis:
    """Rounds of faults until the time is over."""

    def __init__(self, cluster, random, history, faults=FAULTS):
        self.cluster = cluster
        self.random = random
        self.history = history
        self.kinds = faults
        self.tally = Tally()
        self._bag = []

    def run(self, seconds):
        """Rounds for so many seconds, or until something is found."""
        end = time.monotonic() + seconds
        while time.monotonic() < end and not self.tally.findings:
            self.round()

    def _draw(self):
        if not self._bag:
            # Each kind as often as every other, in random order.
            self._bag = list(self.kinds)
            self.random.shuffle(self._bag)
        return self._bag.pop()

    def round(self):
        """One round; whatever it did is undone at its end."""
        time.sleep(self.random.uniform(0.2, 1.0))
        leader = self.cluster.leader(0.5)
        kinds = [self._draw()]
        if self.random.random() < _TWO_AT_ONCE:
            kinds.append(self._draw())
        faults = [kind(self.cluster, self.random, leader) for kind in kinds]
        for fault in faults:
            self.tally.begun[fault.name] += 1
            fault.begin()
            self._say(f"{fault.name}: {fault.detail}")
            time.sleep(self.random.uniform(0.0, 0.4))
        time.sleep(self.random.uniform(*faults[-1].seconds))
        for fault in reversed(faults):
            fault.end()
            self.tally.effective[fault.name] += fault.was_effective
            if fault.outcome:
                self._say(f"{fault.name}: {fault.outcome}")
            if fault.finding:
                self.tally.findings.append(fault.finding)
        if len(faults) == 2 and all(fault.was_effective for fault in faults):
            self.tally.pairs[" + ".join(sorted(fault.name for fault in faults))] += 1
        self._look_for_deaths()
        self._start_again()

    def _say(self, what):
        print(f"  {self.history.now():8.3f} {what}", flush=True)

    def _look_for_deaths(self):
        for node in self.cluster.nodes:
            if node.has_died():
                self.tally.findings.append(Wrong(node.last_words()))

    def _start_again(self):
        for node in self.cluster.nodes:
            if not node.is_alive():
                node.shim.reset()
                node.start()
        seconds = self.cluster.seconds_until_writing(_WRITING_AGAIN_SECONDS_MAX)
        self._look_for_deaths()
        if seconds is None:
            logs = "\n".join(f"-- node {node.number}\n{node.log_tail(1500)}" for node in self.cluster.nodes)
            self.tally.findings.append(Stuck(f"no write was acknowledged within {_WRITING_AGAIN_SECONDS_MAX} s after healing\n{logs}"))
        else:
            self.tally.seconds_to_write.append(seconds)
            if seconds > _WORTH_SAYING_SECONDS:
                self._say(f"writing again only after {seconds:.1f} s")
