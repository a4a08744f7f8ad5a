"""At default settings, every key comes back after a FLUSHALL and ten more snapshots."""

import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from doctor import Doctor
from moments import save
from servers.group import Group

ACCOUNTS = 2000
SNAPSHOTS = 10


def run(binary: str, doctor: Doctor, _seed: int) -> str:
    """Runs the trial, and says what came back."""
    with Group(binary) as cluster, ThreadPoolExecutor(1) as pool:
        client = cluster.leader().redis_py()
        accounts = {f"acct:{number}": str(number * 7) for number in range(ACCOUNTS)}
        client.mset(accounts)
        stop = threading.Event()
        writing = pool.submit(write_steadily, cluster, stop)
        try:
            time.sleep(0.3)
            client.flushall()
            client.set("later", "stays")
            for _ in range(SNAPSHOTS):
                time.sleep(0.05)
                for node in cluster.nodes:
                    save(node.redis_py())
            data, url = cluster.followers()[0].directory, f"redis://127.0.0.1:{cluster.nodes[0].port}"
            changes = doctor.history(data, "acct:7")
            assert [change["command"][0] for change in changes] == ["MSET", "FLUSHALL"], changes
            doctor.output("restore", data, "--before-flush", "--into", url)
        finally:
            stop.set()
        written = writing.result()
        assert client.mget(list(accounts)) == list(accounts.values()), "an account did not come back"
        assert client.get("later") == "stays"
        missing = {f"event:{number}" for number in range(written)} - set(client.keys("event:*"))
        assert not missing, f"missing: {sorted(missing)}"
    return f"{ACCOUNTS} accounts and {written} steady writes are there after {SNAPSHOTS} more snapshots"


def write_steadily(cluster: Group, stop: threading.Event) -> int:
    """Writes a new key every few milliseconds, and returns how many."""
    client = cluster.nodes[0].redis_py()
    for number in itertools.count():
        if stop.wait(0.002):
            break
        client.set(f"event:{number}", number)
    return number
