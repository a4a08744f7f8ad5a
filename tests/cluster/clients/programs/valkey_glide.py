"""Valkey GLIDE, which has no Sentinel mode. `../workload.py` has the protocol."""

import asyncio
import sys

from glide import Batch, GlideClient, GlideClientConfiguration, GlideError, Logger, LogLevel, NodeAddress

# The default of 250 ms is shorter than an election.
REQUEST_TIMEOUT_MS = 5000


async def main(key: str, _mode: str, port: str) -> None:
    # Its warnings go to standard output, where each would be taken for the outcome of a booking.
    Logger.init(LogLevel.OFF)
    addresses = [NodeAddress("127.0.0.1", int(port))]
    client = await GlideClient.create(GlideClientConfiguration(addresses, request_timeout=REQUEST_TIMEOUT_MS))
    for number in map(int, sys.stdin):
        debit, credit = str(-number), str(number)
        try:
            if number % 2:
                await client.rpush(key, [debit, credit])
            else:
                await client.exec(Batch(is_atomic=True).rpush(key, [debit]).rpush(key, [credit]), raise_on_error=True)
            print("ok", flush=True)
        except GlideError as error:
            print(f"error {error!r}", flush=True)


asyncio.run(main(*sys.argv[1:]))
