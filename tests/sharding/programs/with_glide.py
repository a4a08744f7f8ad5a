"""valkey-glide's GlideClusterClient at default settings."""

import asyncio
import pathlib

import glide
from trial import (
    PAUSE_SECONDS,
    print_report,
    record_count,
    record_error,
    record_message,
    report_until_end_of_input,
    stopping,
    trial,
)

_ATTEMPTS_MAX = 50


async def patiently(action):
    """GLIDE gives up after 250 ms, which a busy machine can take for anything."""
    for _ in range(_ATTEMPTS_MAX):
        try:
            return await action()
        except glide.GlideError:
            await asyncio.sleep(PAUSE_SECONDS)
    return await action()


def configuration():
    settings = {}
    if trial.authority:
        tls = glide.TlsAdvancedConfiguration(root_pem_cacerts=pathlib.Path(trial.authority).read_bytes())
        settings = {"use_tls": True, "advanced_config": glide.AdvancedGlideClusterClientConfiguration(tls_config=tls)}
    return glide.GlideClusterClientConfiguration([glide.NodeAddress(trial.host, it) for it in trial.ports], **settings)


async def check_commands(client):
    first, last = (f"{key}:other" for key in (trial.keys[0], trial.keys[-1]))
    assert await patiently(lambda: client.mset({first: "1", last: "2"})) == "OK"
    assert await patiently(lambda: client.mget([first, last])) == [b"1", b"2"]
    transaction = glide.ClusterBatch(is_atomic=True).set(first, "1").incr(first)
    assert await patiently(lambda: client.exec(transaction, raise_on_error=True)) == ["OK", 2]
    script = glide.Script("return redis.call('GET', KEYS[1])")
    assert await patiently(lambda: client.invoke_script(script, keys=[last])) == b"2"


async def count(client, key):
    while not stopping.is_set():
        await asyncio.sleep(PAUSE_SECONDS)
        try:
            record_count(key, await client.incr(key))
        except glide.GlideError as error:
            record_error(error)


async def listen(client):
    while not stopping.is_set():
        await asyncio.sleep(PAUSE_SECONDS)
        while message := client.try_get_pubsub_message():
            record_message(message.message)


async def main():
    glide.Logger.init(glide.LogLevel.OFF)  # It logs to standard output.
    client = await patiently(lambda: glide.GlideClusterClient.create(configuration()))
    await check_commands(client)
    if trial.channel:
        await patiently(lambda: client.subscribe({trial.channel}))
        await patiently(lambda: client.ssubscribe({trial.channel}))
    counters = [count(client, key) for key in trial.keys]
    await asyncio.gather(asyncio.to_thread(report_until_end_of_input), listen(client), *counters)
    await client.close()
    print_report()


asyncio.run(main())
