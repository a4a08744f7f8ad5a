"""Random blocks of commands that never fail by themselves, and the requests that run them with or without a failure.

All keys are in one slot, and each keeps its type. Every result is deterministic, so two servers must agree.
"""

import itertools
import json
import time

# Late in a snapshot's walk, which goes through the slots in order.
TAG = "{a}"
CHANNEL = "news"
# More than a compact encoding holds, and than a block copies whole.
_LARGE_COUNT = 200
_TEMPLATES_PER_BLOCK_MAX = 6

KEYS = {
    "string": ("text", "copy", "count", "bits", "brief", "spare"),
    "list": ("list", "biglist", "queue"),
    "set": ("set", "bigset", "numbers"),
    "zset": ("zset", "bigzset", "ranks"),
    "hash": ("hash", "bighash", "timed"),
    "stream": ("stream", "feed"),
}
ALL_KEYS = [TAG + name for names in KEYS.values() for name in names]
# No block changes it.
GUARD = TAG + "guard"

# `:name` is a key, and `:a|b` one of several. `@` is a value that says whether its block failed, `#m` a member, `#n` a
# number, `#t` a time in the future and `#id` a new stream id. Semicolons separate commands that belong together.
_TEMPLATES = """
SET :text|copy @
SET :text @ PXAT #t
SET :text @ KEEPTTL
MSET :text @ :copy @
APPEND :text|copy|brief @
SETRANGE :text #n @
GETDEL :text|copy
GETEX :text PXAT #t
INCRBY :count #n
DECRBY :count #n
SETBIT :bits #n 1
COPY :text :copy REPLACE
SET :spare @ ; RENAME :spare :text
SET :brief @ NX
GET :brief
DEL :text|count|list|set|zset|hash|timed
UNLINK :bits|numbers
PEXPIREAT :text|list|biglist|set|bigset|zset|bigzset|hash|bighash|stream #t
PERSIST :text|biglist|bigset|bigzset|bighash|stream
RPUSH :list|biglist @ #m
LPOP :list|biglist
LMOVE :biglist :list LEFT RIGHT
LINSERT :biglist BEFORE #m @
LREM :biglist 0 #m
LTRIM :list 1 5
RPUSH :queue @
SADD :set|bigset #m @
SADD :numbers #n
SREM :set|bigset #m #m
SMOVE :bigset :set #m
SUNIONSTORE :set :set :numbers
SADD :bigset #m ; SREM :bigset #m ; SDIFFSTORE :bigset :bigset :set
ZADD :zset|bigzset #n #m #n @
ZINCRBY :zset|bigzset #n #m
ZREM :zset|bigzset #m #m
ZPOPMIN :zset|bigzset
ZINCRBY :bigzset #n #m ; ZREMRANGEBYRANK :bigzset 0 1 ; ZADD :bigzset #n #m
ZRANGESTORE :zset :bigzset 0 3
ZADD :ranks #n @
HSET :hash|bighash|timed #m @ #m @
HSETNX :hash|bighash #m @
HINCRBY :hash|bighash total #n
HINCRBYFLOAT :hash|bighash rate 0.5
HDEL :hash|bighash|timed #m #m
HSET :bighash #m @ ; COPY :bighash :spare REPLACE ; DEL :bighash ; RENAME :spare :bighash ; HDEL :bighash #m
HSET :timed a @ b @ ; HPEXPIREAT :timed #t FIELDS 1 a
HPERSIST :timed FIELDS 1 a
HGETDEL :timed FIELDS 1 b
XADD :stream #id field @ ; XREADGROUP GROUP readers #m COUNT 2 STREAMS :stream >
XADD :stream #id field @
XAUTOCLAIM :stream readers #m 0 0 COUNT 1
XTRIM :stream MAXLEN 3
XGROUP DELCONSUMER :stream readers #m
DEL :stream ; XGROUP CREATE :stream readers 0 MKSTREAM
XADD :feed #id field @
PUBLISH news @
""".strip().splitlines()

_SCRIPT = """if ARGV[1] == 'atomic' then redis.call('ATOMIC') end
local replies = {}
for _, words in ipairs(cjson.decode(ARGV[2])) do
  if words[1] == 'raise' then error('injected')
  elseif words[1] == 'return' then return redis.error_reply('INJECTED failure')
  elseif words[1] == 'spin' then while true do end
  elseif words[1] == 'pause' then for _ = 1, 1e6 do end
  elseif words[1] == 'catch' then redis.pcall('LPUSH', KEYS[1], 'x')
  else table.insert(replies, redis.call(unpack(words))) end
end
return replies"""

_WRONG_TYPE = ["LPUSH", GUARD, "x"]
_TRUE_ASSERT = ["ASSERT", GUARD, "GET", "EQ", "guard"]


def initial_commands():
    """What both servers hold at first."""
    members = [f"m{number}" for number in range(_LARGE_COUNT)]
    pairs = list(itertools.chain(*((member, str(number)) for number, member in enumerate(members))))
    return [
        ["SET", GUARD, "guard"],
        ["RPUSH", TAG + "biglist", *members],
        ["SADD", TAG + "bigset", *members],
        ["HSET", TAG + "bighash", *pairs],
        ["ZADD", TAG + "bigzset", *reversed(pairs)],
        ["XGROUP", "CREATE", TAG + "stream", "readers", "0", "MKSTREAM"],
    ]


class Generator:
    """Deals the templates like cards, so that `blocks` uses each of them."""

    def __init__(self, random):
        self.random = random
        self._ids = itertools.count(1)

    def blocks(self):
        """Yields lists of commands."""
        deck = self.random.sample(_TEMPLATES, len(_TEMPLATES))
        while deck:
            count = self.random.randint(1, _TEMPLATES_PER_BLOCK_MAX)
            hand, deck = deck[:count], deck[count:]
            yield [[self._word(word) for word in line.split()] for it in hand for line in it.split(";")]

    def stream_id(self):
        return f"{next(self._ids)}-0"

    def _word(self, word):
        match word:
            case "@":
                return f"@{self.random.randrange(1000)}"
            case "#m":
                # A few members recur, and some are new to the large collections.
                return f"m{self.random.randrange(self.random.choice((5, _LARGE_COUNT + 50)))}"
            case "#n":
                return str(self.random.randrange(100))
            case "#t":
                return str((int(time.time()) + 86_400 + self.random.randrange(1000)) * 1000)
            case "#id":
                return self.stream_id()
        return TAG + self.random.choice(word[1:].split("|")) if word.startswith(":") else word


class Transaction:
    """MULTI with ATOMIC or ASSERT at any position."""

    def __init__(self, random):
        self._random = random

    def failing(self, block, position):
        """The request that fails after `position` commands, and a pattern of its error."""
        is_assert = self._random.random() < 0.5
        failure = ["ASSERT", GUARD, "STRLEN", "GT", "5"] if is_assert else _WRONG_TYPE
        commands = _with_failure(block, position, failure)
        if not is_assert:
            commands = self._with_marker(commands)
        cause = "ASSERT failed" if is_assert else "WRONGTYPE"
        return _in_multi(commands), f"ROLLEDBACK {commands.index(failure) + 1} {cause}"

    def succeeding(self, block):
        """The requests for Redis and for Holdfast."""
        commands = _with_values(block, "done")
        return _in_multi(commands), _in_multi(self._with_marker(commands))

    def _with_marker(self, commands):
        at = self._random.randint(0, len(commands))
        return [*commands[:at], self._random.choice((["ATOMIC"], ["ATOMIC", GUARD], _TRUE_ASSERT)), *commands[at:]]


class Script:
    """A script that calls ATOMIC, or one that does not in a transaction that does. It begins with a caught error."""

    _FAILURES = ((["raise"], ".*injected"), (["return"], "INJECTED"), (_WRONG_TYPE, "WRONGTYPE"))
    _BEFORE_FAILURE = ()

    def __init__(self, random):
        self._random = random

    def failing(self, block, position):
        failure, error = self._random.choice(self._FAILURES)
        commands = _with_failure(block, position, *self._BEFORE_FAILURE, failure)
        if self._random.random() < 0.3:
            return _in_multi([["ATOMIC"], _eval("plain", commands)]), f"ROLLEDBACK 2 {error}"
        return [_eval("atomic", commands)], error

    def succeeding(self, block):
        commands = _with_values(block, "done")
        at = self._random.randint(0, len(commands))
        commands[at:at] = self._BEFORE_FAILURE
        return [_eval("plain", commands)], [_eval("atomic", commands)]


class SlowScript(Script):
    """A script that runs for longer than a `busy-reply-threshold` of 1 ms, and so is suspended."""

    _BEFORE_FAILURE = (["pause"],)


class KilledScript(SlowScript):
    """A script that runs until SCRIPT KILL."""

    _FAILURES = ((["spin"], "ERR Script killed"),)


def _with_values(block, outcome):
    return [[word.replace("@", outcome) for word in words] for words in block]


def _with_failure(block, position, *failure):
    commands = _with_values(block, "failed")
    return [*commands[:position], *failure, *commands[position:]]


def _in_multi(commands):
    return [["MULTI"], *commands, ["EXEC"]]


def _eval(mode, commands):
    return ["EVAL", _SCRIPT, "1", GUARD, mode, json.dumps([["catch"], *commands])]
