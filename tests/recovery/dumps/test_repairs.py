"""Damages one page of a dump of sessions and a ledger, and counts the elements that its server loads after a repair."""

import random
from collections import Counter

from case import Case, connect, elements, peers
from servers.wire import encode, load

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


class Repairs(Case):
    def test_every_repair_loads_with_nearly_all_elements(self):
        numbers, total = random.Random(self.options.seed), Counter()
        for peer in peers():
            image, truth = self.dump(peer, numbers)
            for trial, at in enumerate(self.offsets(image, numbers)):
                page = numbers.randbytes(PAGE_BYTES) if trial % 2 else bytes(PAGE_BYTES)
                with self.subTest(server=peer.name, at=at):
                    found = self.repaired(peer, image[:at] + page + image[at + PAGE_BYTES :])
                    score = Counter(files=1, all=len(truth), saved=len(found & truth), wrong=len(found - truth))
                    print(f"{peer.name}, byte {at} of {len(image)}: {dict(score)}", flush=True)
                    total += score
        saved, wrong = total["saved"] / total["all"], total["wrong"] / total["saved"]
        print(f"{total['files']} files load, with {saved:.3%} of all elements and {wrong:.4%} wrong ones")
        # The elements in the page count as lost too.
        self.assertGreaterEqual(saved, 0.99)
        self.assertLessEqual(wrong, 0.0005)

    def offsets(self, image, numbers):
        """Random pages, or one inside each large key. A page with the name of such a key costs all of it."""
        if self.options.trials:
            return [numbers.randrange(len(image) // PAGE_BYTES) * PAGE_BYTES for _ in range(self.options.trials)]
        return [image.index(bytes([len(name)]) + name) + 30_000 for name in LARGE_KEYS]

    def dump(self, peer, numbers):
        with peer.server() as server:
            rounds = int(self.options.megabytes * ROUNDS_PER_MEGABYTE)
            load(server.port, (encode(*words) for words in commands(rounds, numbers)))
            client = connect(server)
            client.xgroup_create("journal", "audit", 0)
            client.xreadgroup("audit", "worker", {"journal": ">"}, count=200)
            client.save()
            return (server.directory / "dump.rdb").read_bytes(), elements(server)

    def repaired(self, peer, image):
        damaged, output = self.folder / "in.rdb", self.folder / "data" / "dump.rdb"
        damaged.write_bytes(image)
        output.parent.mkdir(exist_ok=True)
        output.unlink(missing_ok=True)
        self.doctor("repair", damaged, "--output", output, "--keep-suspects", status=1)
        with peer.server(directory=output.parent) as server:
            return elements(server)
