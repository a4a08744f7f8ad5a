"""Records ledgers of format level 8, which plain commands could damage and whose journals were archived.

No later release can make them. In `tests`, with the programs of 0.8.0: python3 -m ledger.doctor.record SERVER DOCTOR
"""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from release.fixtures import unpack
from servers.group import Node
from servers.polling import wait_for

from .test_restore import DAMAGES, last_index, make_later_calls
from .test_statement import lines_of, pay
from .wallet import DECADES_SECONDS, RECORDED, RECORDED_OPTIONS, Wallet


def record(server, doctor, folder):
    unpack("release-0.7.0/single/node-1", folder / "node")
    with Node(server, options=RECORDED_OPTIONS, directory=folder / "node") as node:
        for rule in wait_for(lambda: node.call("CHANGES", "LIST"), "the data"):
            node.call("CHANGES", "DROP", rule["name"])
        node.call("FLUSHALL")
        assert node.info()["raft_format_level"] == "8"

        def wallet(name):
            return Wallet(doctor, folder, node.call, f"redis://{node.address}", name).fill(DECADES_SECONDS)

        facts = record_flushes(node, wallet) | record_damages(node, wallet) | record_archives(node, wallet)
        assert node.stop() == 0
    (folder / "node.log").unlink()
    (folder / "facts.json").write_text(json.dumps(facts))


def record_flushes(node, wallet):
    node.call("SET", "wallet-count", 1)
    node.call("FLUSHALL")
    flushed = wallet("wallet")
    node.call("SET", "counter", 1)
    index = last_index(flushed, node, "counter")
    node.call("FLUSHALL")
    return {"between flushes": index}


def record_damages(node, wallet):
    """Returns the index of each ledger's first 13 entries."""
    later = wallet("later")
    facts = {"later": last_index(later, node, "later"), "later ids": sorted(make_later_calls(later))}
    for name, damage in DAMAGES.items():
        damaged = wallet(name)
        facts[name] = last_index(damaged, node, name)
        damaged("TRANSFER", "later", "cash", "bob", "1")
        node.call(*damage.split())
    return facts


def record_archives(node, wallet):
    wallet("whole").archive("--file-bytes", 500)

    secret = wallet("secret")
    secret.run("keygen", "--output", "key")
    secret.archived = ("--archive", "encrypted")
    secret.archive("--key-file", "key")

    seen = wallet("seen")
    seen.run("journal", "archive", seen.url, "--to", "archive", "--pattern", seen.journal)

    gap = wallet("gap")
    ids = [entry for entry, _ in gap.entries()]
    node.call("XDEL", gap.journal, ids[4])
    gap.archive(status=1)
    facts = {"after the gap": ids[5]}

    # A group that has not read the last entries keeps them in memory, although they are archived.
    slow = wallet("slow")
    node.call("XGROUP", "CREATE", slow.journal, "slow", pay(slow, range(8))[5])
    facts["slow"] = {account: lines_of(slow, account) for account in ("ann", "bob", "cash", "yen")}
    slow.archive("--file-bytes", 600)

    tiny = wallet("tiny")
    facts["tiny"] = pay(tiny, range(8))
    tiny.archive("--file-bytes", 1)

    long = wallet("long")
    for prefix in "abc":
        for number in range(100):
            long("TRANSFER", f"{prefix}-{number}", "cash", "bob", "1")
        long.archive()

    rewound = wallet("rewound")
    rewound.archive()
    facts["kept"] = rewound("TRANSFER", "kept", "cash", "ann", "1")
    facts["rewound"] = last_index(rewound, node, "rewound")
    rewound("TRANSFER", "forgotten", "cash", "ann", "900")
    rewound.archive()
    return facts


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        record(*sys.argv[1:], Path(scratch))
        shutil.make_archive(str(RECORDED).removesuffix(".tar.xz"), "xztar", scratch)
