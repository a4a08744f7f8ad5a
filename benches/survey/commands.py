"""How the table writes commands. Random data comes from the module `random`, which `run.py` seeds."""

import itertools
import random
from collections.abc import Iterable, Iterator, Sequence

from servers.wire import encode

# Text is split at spaces.
Command = str | Sequence[object]
# Text is split at semicolons.
Commands = str | Iterable[Command]

VALUE = "v" * 100


def encode_each(commands: Commands) -> list[bytes]:
    each = commands.split(";") if isinstance(commands, str) else commands
    return [encode(*(command.split() if isinstance(command, str) else command)) for command in each]


def pack(commands: Commands) -> bytes:
    return b"".join(encode_each(commands))


def bulk(head: str, items: Iterable[object], items_max: int = 1000) -> Iterator[Command]:
    """Commands that begin with `head`, and share the items. A tuple is an item of several words."""
    rest = iter(items)
    while part := list(itertools.islice(rest, items_max)):
        yield [*head.split(), *(word for item in part for word in (item if isinstance(item, tuple) else (item,)))]


def names(prefix: str, count: int) -> Iterator[str]:
    return (f"{prefix}{number}" for number in range(count))


def shuffled(count: int) -> list[int]:
    return random.sample(range(count), count)


def text(length: int) -> str:
    """Random words, which compress about as well as prose."""
    words = [random.randbytes(random.randint(1, 4)).hex() for _ in range(2000)]
    block = " ".join(random.choices(words, k=min(length, 1 << 20) // 3 + 1))
    return (block * (length // len(block) + 1))[:length]


def duplicate(key: str) -> list[Command]:
    """Makes the key `d` equal to a key. COPY would share parts, and leave the copying to the timed command."""
    return ["DEL d", ["EVAL", "redis.call('RESTORE', 'd', 0, redis.call('DUMP', KEYS[1]))", 1, key]]


def mixed_writes(count: int) -> Iterator[Command]:
    """Writes to five types."""
    for n in range(count // 5):
        yield f"SET s:{n} {random.randbytes(40).hex()} EX 99999"
        yield f"HSET h:{n} name u{n} visits {n} city c{n % 97}"
        yield f"RPUSH l:{n % 999} item:{n}"
        yield f"SADD set:{n % 9} m{n}"
        yield f"ZADD z:{n % 99} {n} m{n}"
