"""The same random commands to redis-server and to Holdfast: each reply and each state must agree.

    python3 tests/compat/differential                         60 seconds of rounds
    python3 tests/compat/differential --seed 7 --first-round 3 --commands 1
    python3 tests/compat/differential --commands 1000000 --seconds 3600 --successes 500 --table --workers 2
    python3 tests/compat/differential --templates --groups zset
    python3 tests/compat/differential --against redis-8 --commands 30000 --successes 3
    python3 tests/compat/differential --against valkey-9
    python3 tests/compat/differential --against redis-8 --peer PROGRAM      a later release, with its new commands

Compares the command tables first (`tables.py`). Then nine rounds in ten play 1,000 commands drawn from
redis-server's own table (`generator.py`), and compare all keys by contents, deadline and encoding; the tenth
plays odd and broken commands (`grammar.py`). `known.py` holds what is left out or compared less strictly, with
the reasons, and `corrections.py` what holds for one peer only. Against Redis 8.8 and Valkey 9.1 (`peers.py`) Holdfast
runs in mode 8, `newer_*.py` add the later commands, every second round plays templates, and notifications are compared
too. Prints one example per command and kind of difference. Exit status 0 if all agreed, 1 if not, 2 if
a server is missing.
"""

import argparse
import contextlib
import multiprocessing
import pathlib
import random
import sys
import time
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

import cluster_mode  # noqa: E402
import compare  # noqa: E402
import grammar  # noqa: E402
import peers  # noqa: E402
from coverage import Coverage  # noqa: E402
from generator import Generator  # noqa: E402
from link import Link  # noqa: E402
from newer_grammar import NewerGrammar  # noqa: E402
from newer_rounds import NewerRound  # noqa: E402
from newer_words import NewerGenerator  # noqa: E402
from rounds import Round, apart  # noqa: E402
from servers import Server, flavour_of, free_port, target_directory  # noqa: E402
from tables import Table as tables_of  # noqa: E402
from tables import differences as table_differences  # noqa: E402

_BROKEN_MAX = 20
_TABLE = "the command table"
_FIRST_PORT, _PORTS_PER_WORKER = 7821, 6

class Differences:
    """One example of each kind of difference, and how often it came."""

    def __init__(self):
        self.examples = {}
        self.counts = {}

    def add(self, words, one, two, past):
        """Notes a difference; the same command with the same kinds of replies is the same difference."""
        if words[0] == _TABLE:
            self.counts[tuple(words)], self.examples[tuple(words)] = 1, (words, one, two, past)
            return
        sub = words[1].lower() if len(words) > 1 and words[0].lower() in ("object", "client", "config", "command", "debug", "xgroup", "xinfo", "cluster", "hotkeys") else ""
        key = (words[0].lower(), sub, one[0], two[0], one[1] if one[0] == "-" else "", two[1] if two[0] == "-" else "")
        self.counts[key] = self.counts.get(key, 0) + 1
        self.examples.setdefault(key, (words, one, two, past))

    def merge(self, other):
        """Takes over what another worker found."""
        for key, count in other.counts.items():
            self.counts[key] = 1 if key[0] == _TABLE else self.counts.get(key, 0) + count
            self.examples.setdefault(key, other.examples[key])

    def report(self):
        """Prints all, the most frequent first."""
        for key in sorted(self.counts, key=self.counts.get, reverse=True):
            words, one, two, past = self.examples[key]
            if words[0] == _TABLE:
                print(f"table of {words[1]}, {words[2]}:\n    redis    {one}\n    holdfast {two}")
                continue
            print(f"\n{self.counts[key]} times: {' '.join(map(repr, words))}")
            for before in past:
                print(f"    after    {' '.join(map(repr, before))[:300]}")
            print("    redis    {}\n    holdfast {}".format(*compare.show(one, two)))


def play(options, worker, ports, differences, coverage):
    """The rounds of one worker; returns how many replies were compared, and in how many rounds."""
    compared, number, broken, rounds = 0, options.first_round + worker, 0, 0
    end = time.monotonic() + options.seconds
    tables = None
    is_newer = peers.current is not peers.REDIS_7_PEER
    while time.monotonic() < end and broken < _BROKEN_MAX:
        is_covered = differences.counts or not coverage.below(options.successes / options.workers)
        if coverage.sent >= options.commands / options.workers and is_covered:
            break
        source = random.Random(f"{options.seed}-{number}")
        resp = options.resp or source.choice((2, 3))
        try:
            links = [Link(port) for port in ports]
            if tables is None:
                tables = [tables_of(link.beside()) for link in links]
                for name, fact, one, two in table_differences(*tables):
                    differences.add([_TABLE, name, fact], one, two, [])
            with contextlib.closing((NewerRound if is_newer else Round)(links, differences, coverage, resp)) as this:
                seed = f"{options.seed}-{number}"
                if is_newer and (options.templates or number % 2 == 1):
                    is_older = number % 8 == 7 and not peers.current.only
                    compared += this.templates(grammar.Grammar(options.groups, seed) if is_older else NewerGrammar(seed, tables[0].docs), resp)
                elif options.templates or number % 10 == 9:
                    compared += this.templates(grammar.Grammar(options.groups, seed), resp)
                else:
                    generator = (NewerGenerator if is_newer else Generator)(tables[0], coverage, source, apart(tables[0].docs))
                    policy = "allkeys-lfu" if number % 4 == 3 else "noeviction"
                    if peers.current is peers.REDIS_8_PEER:
                        policy = ("allkeys-lrm", "allkeys-lfu", "volatile-lrm", "noeviction")[number // 2 % 4]
                    compared += this.drawn(generator, policy)
        except (OSError, ValueError, IndexError) as error:
            broken += 1
            print(f"round {number}: {error!r}")
            traceback.print_exc()
            differences.add(["a broken round"], ("-", repr(error)), ("-", ""), [])
        for link in links:
            link.close()
        number += options.workers
        rounds += 1
    return compared, rounds


def work(options, worker):
    """One worker, on two servers of its own; the last result is the log of ours if it died."""
    differences, coverage = Differences(), Coverage()
    peers.current = peers.PEERS[options.against]
    our_flavour = flavour_of(options.server)
    our_options = peers.current.holdfast_options() if our_flavour.name == "holdfast" else ()
    first_port = _FIRST_PORT + worker * _PORTS_PER_WORKER  # two that look for a free one might find the same
    with (
        Server(flavour_of(options.peer), mode="volatile", port=free_port(first_port, _PORTS_PER_WORKER)) as peer,
        Server(our_flavour, mode="volatile", extra=our_options, port=free_port(first_port, _PORTS_PER_WORKER)) as ours,
    ):
        peer_options = cluster_mode.options_of_peer(peer.port)
        compared, rounds = play(options, worker, (peer.port, ours.port), differences, coverage)
        death = None if ours.alive() else ours.log_tail()
    if worker == 0 and peers.current.reference:
        flavours, ports = [flavour_of(options.peer), our_flavour], range(first_port, first_port + _PORTS_PER_WORKER)
        for words, one, two in cluster_mode.differences(flavours, peer_options, ports, random.Random(options.seed)):
            differences.add(words, one, two, [])
    return differences, coverage, compared, rounds, death


def main():
    """Parses the command line and runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"))
    parser.add_argument("--against", choices=list(peers.PEERS), default="redis-7")
    parser.add_argument("--peer", help="its program, if not the usual one")
    parser.add_argument("--templates", action="store_true", help="rounds of templates only")
    parser.add_argument("--groups", nargs="+", choices=list(grammar.GROUPS), default=list(grammar.GROUPS), help="of templates")
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--commands", type=int, default=1 << 40)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--first-round", type=int, default=0)
    parser.add_argument("--resp", type=int, choices=(2, 3), help="else either, round by round")
    parser.add_argument("--workers", type=int, default=1, help="pairs of servers that work side by side")
    parser.add_argument("--successes", type=int, default=0, help="go on past --commands until each command and option has so many; fail if one has fewer")
    parser.add_argument("--table", action="store_true", help="print what succeeded how often")
    options = parser.parse_args()
    try:
        options.peer = options.peer or peers.PEERS[options.against].binary()
    except RuntimeError as missing:
        print(f"!!! A PEER IS MISSING: {missing}", file=sys.stderr)
        return 2
    print(f"seed {options.seed}")
    with multiprocessing.Pool(options.workers) as pool:
        results = pool.starmap(work, [(options, worker) for worker in range(options.workers)])
    differences, coverage, compared, rounds, deaths = Differences(), Coverage(), 0, 0, []
    for found, covered, replies, played, death in results:
        differences.merge(found)
        coverage.merge(covered)
        compared, rounds = compared + replies, rounds + played
        deaths += [death] if death else []
    differences.report()
    if options.table:
        print("\ncommand                    tries      ok  successes by option")
        print("\n".join(coverage.table()))
    every, keyed = coverage.shares()
    print(f"\n{compared} replies in {rounds} rounds compared, {sum(differences.counts.values())} differ in {len(differences.counts)} ways")
    print(f"{coverage.sent} random commands, {every:.1%} without an error; of those with keys {keyed:.1%} found one and succeeded")
    if options.table:
        print("more than half fail:", *coverage.refused(0.5), sep="\n  ")
    rare = coverage.below(options.successes)
    for count, name, option in rare:
        print(f"only {count} successes of {name} {option}")
    for death in deaths:
        print(f"the server died:\n{death}")
    return 1 if differences.counts or rare or deaths else 0


if __name__ == "__main__":
    sys.exit(main())
