"""One cluster from its birth to its verdict, under a scenario or under random faults; and sums over many.

Callers: `__main__.py`, `mutants.py`.
"""

import random
import statistics
import time

import bank_changes
import read_leases
from bank import Bank
from checker import check
from clients import Board, Client
from cluster import Cluster, takes_a_write
from counters import RetryingCounter
from failures import Stuck, Wrong
from history import OK, REFUSED, UNKNOWN, History
from link import LinkBroken, Refused
from nemesis import FAULTS, Nemesis, Tally

FAST_SECONDS = 55
_WRITING_AGAIN_SECONDS_MAX = 3.0
# What a proof of an hour must have done.
_FULL_MINUTES = 60
_ANSWERED_MIN = 1_000_000
_EFFECTIVE_MIN = 30
_UNKNOWN_PERCENT_MAX = 2.0
# What a run should have made the nodes do, and the words with which they say it.
_EXERCISED = {
    "elections": "this node leads and serves commands",
    "leaders fenced": "this node stops serving",
    "leaders resumed": "this node resumes serving",
    "rolled back": "rolling back by replay",
    "snapshots": "snapshot saved and verified",
    "snapshots received": "receiving a snapshot",
    "starts from one": "snapshot loaded",
}
_FORMED_SECONDS_MAX = 30.0
_COUNTERS_COUNT = 3


def kinds(options):
    """The faults that were asked for."""
    names = [name.strip() for name in options.only.split(",") if name.strip()]
    chosen = [fault for fault in FAULTS if not names or fault.name in names]
    if len(chosen) < len(names):
        raise SystemExit(f"faults are: {', '.join(fault.name for fault in FAULTS)}")
    return chosen


def _server_options(options) -> tuple[str, ...]:
    return read_leases.OPTIONS if options.read_leases else ()


def form(cluster):
    """Starts a new cluster and waits until all its nodes belong to it; raises `Stuck` if they do not."""
    cluster.start()
    deadline = time.monotonic() + _FORMED_SECONDS_MAX
    while not all(takes_a_write(node) for node in cluster.nodes):
        if time.monotonic() > deadline or any(node.has_died() for node in cluster.nodes):
            raise Stuck("the cluster did not form:\n" + "\n".join(node.log_tail() for node in cluster.nodes))
        time.sleep(0.02)


def scenario_findings(options, scenario, mutant=None):
    """What one scenario finds, on a cluster of its own."""
    name, findings, began = scenario.__name__.replace("_", " "), [], time.monotonic()
    cluster = Cluster(options.server, mutant=mutant, options=_server_options(options))
    try:
        form(cluster)
        scenario(cluster)
        print(f"{name}: holds ({time.monotonic() - began:.1f} s)", flush=True)
    except (AssertionError, LinkBroken, Refused) as finding:
        findings.append(finding)
        print(f"  FINDING: {name}: {finding}", flush=True)
    finally:
        cluster.close(keep=options.keep or (findings and not mutant))
    return findings


class Run:
    """One cluster from its birth to the last audit."""

    def __init__(self, options, seed, seconds, mutant=None):
        self.options = options
        self.mutant = mutant
        self.seed = seed
        self.seconds = seconds
        self.random = random.Random(seed)
        self.history = History()
        self.board = Board()
        self.findings = []
        self.tally = Tally()
        self.bank = None
        self.has_change_stream = bank_changes.is_wanted(options, seed)

    def passes(self):
        """Runs it; says whether nothing was found."""
        print(f"seed {self.seed}", flush=True)
        options = self.options
        syncs = "real" if options.real_syncs else "delayed"
        cluster = Cluster(options.server, syncs=syncs, mutant=self.mutant, options=_server_options(options))
        passed = False
        try:
            form(cluster)
            self._live(cluster)
            self.findings[:0] = [(Wrong if violation.decided else Stuck)(violation) for violation in check(self.history)]
            self._judge(cluster)
            passed = not self.findings
        except Stuck as stuck:
            self.findings.append(stuck)
        finally:
            cluster.close(keep=options.keep or not (passed or self.mutant))
        for finding in self.findings:
            print(f"  FINDING (seed {self.seed}): {finding}", flush=True)
        return passed

    def _live(self, cluster):
        clients = [Client(number, cluster, self.history, self.board, self.seed) for number in range(self.options.clients)]
        readers = read_leases.readers(len(clients), cluster, self.history, self.board, self.seed) if self.options.read_leases else []
        clients += readers
        counters = [RetryingCounter(number, cluster, self.seed) for number in range(_COUNTERS_COUNT)]
        if self.has_change_stream:
            bank_changes.create(cluster.nodes, ["bank"])
        self.bank = Bank("bank", cluster, self.seed)
        for client in clients + counters + self.bank.tellers:
            client.start()
        nemesis = Nemesis(cluster, self.random, self.history, kinds(self.options))
        self.tally = nemesis.tally
        nemesis.run(self.seconds)
        for client in clients:
            client.stop()
        for client in clients:
            client.join(10)
        self.findings += nemesis.tally.findings
        if readers and not any(reader.has_seen_a_lease for reader in readers):
            self.findings.append(Stuck("no read was answered under a lease"))
        self.findings += [finding for counter in counters for finding in counter.finish()]
        acknowledged, retries = (sum(counts) for counts in zip(*((it.acknowledged, it.retries_count) for it in counters)))
        print(f"{acknowledged:,} increments with ONCE were acknowledged, after {retries:,} retries")
        for teller in self.bank.tellers:
            teller.stopping.set()
            # In a cluster that has failed already, its last transfer could take minutes to give up.
            self.findings += teller.findings if self.findings else teller.finish()
        print(Bank.summary([self.bank]))
        if not self.findings:
            self._read_everything(cluster)

    def _read_everything(self, cluster):
        """Reads every object; then again from what survives when all nodes lose their power."""
        self._read_all_objects(cluster)
        for node in cluster.nodes:
            if node.is_alive():
                node.process.kill()
        for node in cluster.nodes:
            node.lose_power(self.random)
            node.start()
        if cluster.seconds_until_writing(_FORMED_SECONDS_MAX) is None:
            self.findings.append(Stuck("the cluster did not come back:\n" + "\n".join(node.log_tail() for node in cluster.nodes)))
        else:
            self._read_all_objects(cluster)
        self.findings += [Wrong(node.last_words()) for node in cluster.nodes if node.has_died()]

    def _read_all_objects(self, cluster):
        reader = Client(100, cluster, self.history, self.board, self.seed)
        for name in self.board.all_names():
            deadline = time.monotonic() + 15
            while not reader.read(name)[0]:
                if time.monotonic() > deadline:
                    self.findings.append(Stuck(f"{name} cannot be read"))
                    return
        try:
            statements = self.bank.audit()
            if self.has_change_stream:
                bank_changes.audit([cluster.nodes], statements)
        except (Wrong, Stuck) as finding:
            self.findings.append(finding)

    def _judge(self, cluster):
        counts = self.history.counts()
        unknown_percent = 100 * counts[UNKNOWN] / max(1, counts[OK] + counts[UNKNOWN])
        for node in cluster.nodes:
            self.findings += [Wrong(f"node {node.number} said: {line}") for line in node.deadly_lines()[:5]]
        waits = sorted(self.tally.seconds_to_write) or [0.0]
        print(
            f"{counts[OK]:,} operations answered ({counts[OK] / self.seconds:,.0f}/s) on {len(self.board.all_names())} objects, "
            f"{counts[REFUSED]:,} refused, {counts[UNKNOWN]:,} unknown ({unknown_percent:.2f} %); writing again after healing "
            f"in {statistics.median(waits):.2f} s (median), {waits[-1]:.2f} s (longest)"
        )
        self.tally.exercised.update(
            {what: sum(node.count_lines(words) for node in cluster.nodes) for what, words in _EXERCISED.items()}
        )
        show_faults(self.tally)
        # A choice of faults may leave more open than all of them do.
        is_whole = not (self.mutant or self.options.only)
        if unknown_percent > _UNKNOWN_PERCENT_MAX and is_whole:
            self.findings.append(Stuck(f"{unknown_percent:.2f} % of the outcomes are unknown, more than {_UNKNOWN_PERCENT_MAX} %"))


class Totals:
    """Sums over the runs of a long proof."""

    def __init__(self):
        self.runs = 0
        self.answered = 0
        self.unknown = 0
        self.tally = Tally()

    def add(self, run):
        """Adds a run."""
        counts = run.history.counts()
        self.runs += 1
        self.answered += counts[OK]
        self.unknown += counts[UNKNOWN]
        for name in ("begun", "effective", "pairs", "exercised"):
            getattr(self.tally, name).update(getattr(run.tally, name))
        self.tally.seconds_to_write += run.tally.seconds_to_write

    def shortfalls(self, minutes, faults):
        """Where a proof of so many minutes with these faults is not what is promised."""
        found = []
        if late := [f"{seconds:.1f}" for seconds in self.tally.seconds_to_write if seconds > _WRITING_AGAIN_SECONDS_MAX]:
            found.append(f"writing again took over {_WRITING_AGAIN_SECONDS_MAX} s after healing: {', '.join(late)} s")
        if minutes >= _FULL_MINUTES:
            if self.answered < _ANSWERED_MIN:
                found.append(f"fewer than {_ANSWERED_MIN:,} operations were answered")
            rare = [fault.name for fault in faults if self.tally.effective[fault.name] < _EFFECTIVE_MIN]
            found += [f"{name} was effective fewer than {_EFFECTIVE_MIN} times" for name in rare]
        return found

    def show(self):
        """Prints them."""
        waits = sorted(self.tally.seconds_to_write) or [0.0]
        percent = 100 * self.unknown / max(1, self.answered + self.unknown)
        print(
            f"in {self.runs} runs: {self.answered:,} operations answered, {percent:.2f} % unknown; "
            f"writing again in {statistics.median(waits):.2f} s (median), {waits[-1]:.2f} s (longest)"
        )
        show_faults(self.tally)


def show_faults(tally):
    """Prints how often each fault was effective."""
    faults = ", ".join(f"{name} {tally.effective[name]}/{begun}" for name, begun in sorted(tally.begun.items()))
    pairs = ", ".join(f"{name} {count}" for name, count in tally.pairs.most_common(8))
    exercised = ", ".join(f"{what} {count}" for what, count in tally.exercised.items())
    print(f"  effective of begun: {faults}\n  at once, {sum(tally.pairs.values())} pairs: {pairs}\n  the nodes: {exercised}")
