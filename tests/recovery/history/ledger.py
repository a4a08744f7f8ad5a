"""A numbered sequence of writes, each applied exactly once whatever happens to the nodes."""

import random
import threading
import time
from typing import Any

import redis
from servers.group import Group
from servers.polling import wait_for

# A repeated or late attempt finds another step number, and does nothing.
STEP = """
if tonumber(redis.call('GET', 'step') or 0) + 1 ~= tonumber(ARGV[1]) then return 0 end
redis.call('SET', 'step', ARGV[1])
for _, command in ipairs(cjson.decode(ARGV[2])) do redis.pcall(unpack(command)) end
return 1
"""
FAR_FUTURE_MS = 4_000_000_000_000


def arguments_of(seed: int, step: int) -> list[Any]:
    """The EVAL command of a step."""
    dice = random.Random(f"{seed} {step}")
    one, other, number = dice.randrange(20), dice.randrange(20), dice.randrange(1000)
    choices = [
        ["INCRBY", f"acct:{one}", number],
        ["RENAME", f"acct:{one}", f"acct:{other}"],
        ["PEXPIREAT", f"acct:{one}", FAR_FUTURE_MS + number],
        ["SET", f"text:{one}", dice.randbytes(dice.randrange(3000)).hex()],
        ["DEL", f"text:{one}", f"set:{other}"],
        ["HSET", f"hash:{one}", other, number],
        ["RPUSH", f"list:{one}", number],
        ["LMOVE", f"list:{one}", f"list:{other}", "LEFT", "RIGHT"],
        ["SADD", f"set:{one}", number],
        ["ZINCRBY", f"zset:{one}", "0.5", other],
    ]
    commands = [[str(word) for word in command] for command in dice.sample(choices, 3)]
    return ["EVAL", STEP, 0, step, str(commands).replace("'", '"')]


class Ledger(threading.Thread):
    """Writes steps up to a goal. `times_ms[step]` is a time at which that step was the last one."""

    def __init__(self, cluster: Group, seed: int) -> None:
        super().__init__(daemon=True)
        self.clients = [node.redis_py(socket_timeout=2) for node in cluster.nodes]
        self.seed = seed
        self.times_ms: dict[int, int] = {}
        self.goal = 0
        self.stopped = threading.Event()

    def run(self) -> None:
        while not self.stopped.wait(0.003):
            step = len(self.times_ms) + 1
            if step <= self.goal:
                self._write(step)
                self.times_ms[step] = time.time_ns() // 1_000_000 + 1

    def _write(self, step: int) -> None:
        def is_written() -> bool:
            try:
                self.clients[0].execute_command(*arguments_of(self.seed, step))
            except redis.RedisError:
                self.clients.append(self.clients.pop(0))
                return False
            return True

        wait_for(lambda: is_written() or self.stopped.is_set(), f"step {step}")

    def order(self, steps: int) -> None:
        """Has that many more steps written in the background."""
        self.goal += steps

    def wait(self) -> None:
        """Returns when all ordered steps are acknowledged."""
        wait_for(lambda: len(self.times_ms) >= self.goal or not self.is_alive(), "the ordered steps")
        assert self.is_alive(), "the writer has failed"

    def write(self, steps: int) -> None:
        """Writes that many steps."""
        self.order(steps)
        self.wait()
