"""A load that runs beside a block."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor


@contextlib.contextmanager
def in_background(work: Callable[[threading.Event], object]) -> Iterator[Future]:
    """Runs `work` in a thread. The end of the block sets the event that it gets, waits for it, and raises its error."""
    stopped = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(work, stopped)
        try:
            yield future
        finally:
            stopped.set()
            future.result()
