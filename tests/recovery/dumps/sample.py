"""The data that gets damaged: sessions and a ledger, with a large key of each collection type."""

PAGE_BYTES = 4096
ROUNDS_PER_MEGABYTE = 5700
EXPIRY_MS = 4_000_000_000_000
LARGE_KEYS = (b"journal", b"queue", b"balances", b"seen", b"due")


def commands(rounds, numbers):
    for number in range(rounds):
        token = f"{numbers.getrandbits(64):016x}"
        accounts = [f"acct:{numbers.randrange(rounds)}" for _ in range(2)]
        transfer = ("from", accounts[0], "to", accounts[1], "amount", numbers.randrange(10**5))
        # XADD has a reply of two lines, which `load` does not take.
        entry = (f"{1_700_000_000_000 + 7 * number}-0", *transfer)
        yield "EVAL", "redis.call('XADD', KEYS[1], unpack(ARGV)) return 1", 1, "journal", *entry
        yield "RPUSH", "queue", f"job:{number}:{token}"
        yield "HSET", "balances", f"acct:{number}", numbers.randrange(10**7)
        yield "SADD", "seen", token
        yield "ZADD", "due", number, f"session:{token}"
        if number % 2:
            value = f'{{"user":{number},"csrf":"{numbers.getrandbits(128):032x}"}}'
            yield "SET", f"session:{token}", value, "PXAT", EXPIRY_MS + number
        elif number % 4:
            yield "HSET", f"user:{number}", "name", token, "plan", "basic"
