"""An arq worker that also enqueues its jobs, each with an id of its own.

The first argument is `default` or `retrying`. `../workload.py` has the protocol.
"""

import asyncio
import os
import sys
import traceback

import arq
import redis
from arq.connections import RedisSettings
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff

variant, key, mode, *ports = sys.argv[1:]
addresses = [("127.0.0.1", int(port)) for port in ports]
settings = RedisSettings(addresses, sentinel=True) if mode == "sentinel" else RedisSettings(*addresses[0])
if variant == "retrying":
    settings.retry, settings.retry_on_error = Retry(NoBackoff(), 3), [redis.ConnectionError]
ledger = os.open(key, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644)


async def book(_context: dict, number: int) -> None:
    os.write(ledger, f"-{number} {number}\n".encode())


async def enqueue_all() -> None:
    pool = await arq.create_pool(settings, default_queue_name=key)
    while line := await asyncio.to_thread(sys.stdin.readline):
        try:
            # It answers None if its WATCH fails, which it takes to mean that the job exists.
            job = await pool.enqueue_job("book", int(line), _job_id=f"{key}:{int(line)}")
            print("ok" if job else "error a new job was taken for a duplicate", flush=True)
        except redis.RedisError as error:
            print(f"error {error!r}", flush=True)


async def main() -> None:
    worker = arq.Worker([book], redis_settings=settings, queue_name=key)
    try:
        await asyncio.gather(worker.async_run(), enqueue_all())
    except Exception:  # noqa: BLE001
        traceback.print_exc()
        # An ordinary exit would wait for the thread that reads the input.
        os._exit(1)


asyncio.run(main())
