"""redis-py. `../workload.py` has the protocol."""

import sys

import redis

key, mode, *ports = sys.argv[1:]
addresses = [("127.0.0.1", int(port)) for port in ports]
client = redis.Sentinel(addresses).master_for("mymaster") if mode == "sentinel" else redis.Redis(*addresses[0])
append = client.register_script("return redis.call('RPUSH', KEYS[1], ARGV[1])")

for number in map(int, sys.stdin):
    try:
        if number % 2:
            client.rpush(key, -number, number)
        else:
            transaction = client.pipeline()
            append([key], [-number], transaction)
            transaction.rpush(key, number).execute()
        print("ok", flush=True)
    except redis.RedisError as error:
        print(f"error {type(error).__name__}: {error}", flush=True)
