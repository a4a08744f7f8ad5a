"""What the leader is given to do. Callers: `away.py`, `join.py`."""

import contextlib
import random
import subprocess

from servers import wire

_VALUE_BYTES = 1000
_FOR_EVER_SECONDS = 86_400


def fill_keys(options, port):
    """Writes each key of the load once, so that the data grows no more."""
    subprocess.run(_pace(options, port, "--part", "fill"), check=True, stdout=subprocess.DEVNULL)


def fill_bulk(port, megabytes):
    """Writes values that nothing can pack, under keys that the load leaves alone."""
    numbers = range(megabytes * 1_000_000 // _VALUE_BYTES)
    form = b"*3\r\n$3\r\nSET\r\n$15\r\nbulk:%010d\r\n$%d\r\n%s\r\n"
    wire.load(port, (form % (number, _VALUE_BYTES, random.randbytes(_VALUE_BYTES)) for number in numbers), per_batch=4000)


@contextlib.contextmanager
def running(options, port, *words):
    """The process of `benches/pace.rs`, for as long as the `with` lasts. It ends by itself at the first error."""
    with subprocess.Popen(_pace(options, port, "--seconds", _FOR_EVER_SECONDS, *words)) as process:
        try:
            yield process
        finally:
            process.kill()


def _pace(options, port, *words):
    return [str(word) for word in (options.pace, "--port", port, "--keys", options.keys, *words)]
