"""Transfers with redis-py. `test_libraries.py` describes the arguments and the output."""

import json
import sys

import redis

mode, port, bank = sys.argv[1:]
client = {"plain": redis.Redis, "cluster": redis.RedisCluster}[mode](host="127.0.0.1", port=int(port))
payer, payee, journal = (bank + name for name in ("account:a", "account:b", "journal"))


def transfer(number, amount, entry):
    pipe = client.pipeline(transaction=True)
    pipe.execute_command("ONCE", f"{bank}transfer:{number}", 86400000)
    pipe.decrby(payer, amount).incrby(payee, amount)
    pipe.execute_command("ASSERT", payer, "GET", "GE", 0)
    pipe.xadd(journal, {"from": "a", "to": "b", "amount": amount}, id=entry)
    return outcome(pipe)


def atomic():
    pipe = client.pipeline(transaction=True)
    pipe.execute_command("ATOMIC", payer)
    return outcome(pipe.incrby(payee, 5).incrby(journal, 5))


def outcome(pipe):
    try:
        return pipe.execute()
    except redis.ResponseError as error:
        return str(error)


client.set(payer, 100)
results = {
    "transfer": transfer(1, 30, "1-1"),
    "retry": transfer(1, 30, "1-1"),
    "overdraft": transfer(2, 80, "2-1"),
    "retry of the overdraft": transfer(2, 80, "2-1"),
    "bad journal id": transfer(3, 30, "1-1"),
    "atomic": atomic(),
    "balances": client.mget(payer, payee),
    "journal": client.xlen(journal),
}
print(json.dumps(results, default=bytes.decode))
