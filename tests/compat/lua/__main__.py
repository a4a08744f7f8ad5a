"""What scripts see of Lua, beside Redis 7.0 in mode 7 and Redis 8.8 in mode 8: every function, its results and the texts of its errors.

    python3 tests/compat/lua                         against target/release/holdfast
    python3 tests/compat/lua --server PATH --only bit.

First the lines of `cases.txt`, then a sweep: every function that Redis offers is called with no argument, with
each of some values, and with each pair of them. What differs is printed; DIFFERENCES are known, with their reasons.
Exit status: 0 if nothing else differs, 1 if something does.
"""

import argparse
import itertools
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2]))

import sweep  # noqa: E402
from servers import Server, flavour_of, target_directory  # noqa: E402
from servers.references import REDIS_8  # noqa: E402
from servers.wire import Wire, WireError, encode  # noqa: E402

CASES = pathlib.Path(__file__).with_name("cases.txt")
DIFFERENCES_SHOWN_MAX = 40


class Link(Wire):
    """A connection that gives whole replies as the bytes that they are."""

    def raw(self, *words):
        """One command and its reply."""
        self.link.sendall(encode(*words))
        return self.whole()

    def whole(self):
        """The next reply."""
        line = self.line()
        kind, rest = line[:1], line[1:]
        if kind in b"$=" and rest != b"-1":
            while len(self.rest) < int(rest) + 2:
                data = self.link.recv(1 << 16)
                if not data:
                    raise WireError("connection closed")
                self.rest += data
            body, self.rest = self.rest[: int(rest)], self.rest[int(rest) + 2 :]
            return kind + body
        if kind in b"*~>%":
            count = max(0, int(rest)) * (2 if kind == b"%" else 1)
            return line + b"(" + b" ".join(self.whole() for _ in range(count)) + b")"
        return line


def prepare(link):
    """The same data on both sides."""
    link.raw("FLUSHALL")
    link.raw("SET", "s", "text")
    link.raw("ZADD", "z", 1, "a")


def cases(peer, ours, only):
    """Yields (what, peer's answer, our answer) of every line."""
    lines = [line for line in CASES.read_text().splitlines() if line and not line.startswith("#")]
    for protocol, line in itertools.product("23", lines):
        if only not in line:
            continue
        statement = line if line.startswith("error(") else f"return {line}"
        for before in ("", "redis.setresp(3) ")[: int(protocol) - 1]:
            answers = []
            for link in (peer, ours):
                link.raw("HELLO", protocol)
                answers.append(link.raw("EVAL", (before + statement).encode("latin-1"), 0))
            yield f"RESP{protocol} {before}{statement}", *answers
        if "flushall" in line:
            prepare(peer)
            prepare(ours)


def main():
    """Parses the command line and runs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", default=str(target_directory() / "release" / "holdfast"), help="binary to start")
    parser.add_argument("--peer", default="/usr/bin/redis-server", help="the Redis 7.0 to compare mode 7 with")
    parser.add_argument("--only", default="", help="lines and functions that contain this")
    options = parser.parse_args()
    return 1 if compare(options, "7", options.peer) + compare(options, "8", REDIS_8.binary()) else 0


def compare(options, mode, reference):
    """Compares one compatibility mode with its Redis. Returns how many answers differ."""
    compared, differing = 0, 0
    with (
        Server(flavour_of(reference), mode="volatile") as one,
        Server(flavour_of(options.server), extra=("--holdfast-compatibility", mode)) as other,
    ):
        peer, ours = Link(one.port), Link(other.port)
        prepare(peer)
        prepare(ours)
        answers = itertools.chain(cases(peer, ours, options.only), sweep.sweep(peer, ours, options.only))
        for what, wanted, found in answers:
            compared += 1
            if wanted == found or sweep.is_known(what, mode):
                continue
            differing += 1
            if differing <= DIFFERENCES_SHOWN_MAX:
                print(f"{what}\n    Redis {wanted[:300]!r}\n    ours  {found[:300]!r}", flush=True)
    print(f"mode {mode}: {compared} answers compared, {differing} differ")
    return differing


sys.exit(main())
