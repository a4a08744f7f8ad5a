"""Damages one page of a dump of sessions and a ledger, and counts the elements that its server loads after a repair."""

import random
from collections import Counter

import pytest
from recovery import doctor
from servers.wire import encode, load

from .peers import PEERS, connect, elements
from .sample import LARGE_KEYS, PAGE_BYTES, ROUNDS_PER_MEGABYTE, commands


@pytest.mark.parametrize(("megabytes", "trials"), [(1, 0), *(pytest.param(10, it, marks=pytest.mark.long) for it in (4, 20))])
def test_every_repair_loads_with_nearly_all_elements(files, megabytes, trials):
    numbers, total = random.Random(1), Counter()
    for peer in PEERS:
        image, truth = dump(peer, megabytes, numbers)
        for trial, at in enumerate(offsets(image, trials, numbers)):
            page = numbers.randbytes(PAGE_BYTES) if trial % 2 else bytes(PAGE_BYTES)
            found = repaired(files, peer, image[:at] + page + image[at + PAGE_BYTES :])
            score = Counter(files=1, all=len(truth), saved=len(found & truth), wrong=len(found - truth))
            print(f"{peer.name}, byte {at} of {len(image)}: {dict(score)}")
            total += score
    saved, wrong = total["saved"] / total["all"], total["wrong"] / total["saved"]
    print(f"{total['files']} files load, with {saved:.3%} of all elements and {wrong:.4%} wrong ones")
    # The elements in the page count as lost too.
    assert saved >= 0.99
    assert wrong <= 0.0005


def offsets(image, trials, numbers):
    """Random pages, or one inside each large key. A page with the name of such a key costs all of it."""
    if trials:
        return [numbers.randrange(len(image) // PAGE_BYTES) * PAGE_BYTES for _ in range(trials)]
    return [image.index(bytes([len(name)]) + name) + 30_000 for name in LARGE_KEYS]


def dump(peer, megabytes, numbers):
    with peer.server() as server:
        rounds = int(megabytes * ROUNDS_PER_MEGABYTE)
        load(server.port, (encode(*words) for words in commands(rounds, numbers)))
        client = connect(server)
        client.xgroup_create("journal", "audit", 0)
        client.xreadgroup("audit", "worker", {"journal": ">"}, count=200)
        client.save()
        return (server.directory / "dump.rdb").read_bytes(), elements(server)


def repaired(files, peer, image):
    damaged, output = files / "in.rdb", files / "data" / "dump.rdb"
    damaged.write_bytes(image)
    output.parent.mkdir(exist_ok=True)
    output.unlink(missing_ok=True)
    doctor.run("repair", damaged, "--output", output, "--keep-suspects", status=1)
    with peer.server(directory=output.parent) as server:
        return elements(server)
