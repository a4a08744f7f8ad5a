"""The built-in ledger on a disk that fills up."""

import subprocess

import pytest
from servers.group import Node
from servers.polling import wait_for
from servers.resp3 import ReplyError

from .wallet import JOURNAL, OVERDRAW, open_wallet

pytestmark = pytest.mark.root


def test_a_full_disk_refuses_nothing_for_good(server, files, stack):
    disk = files / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", disk], check=True)
    # Lazily, because the server log stays open for the report of a failure.
    stack.callback(subprocess.run, ["umount", "--lazy", disk], check=True)
    options = ("--wal-segment-bytes", "1mb")
    node = stack.enter_context(Node(server, 0, options, directory=disk / "data"))
    wait_for(lambda: node.call("DBSIZE") == 0, "the start")
    open_wallet(node.call)
    node.call("LEDGER.HOLD", "wallet", "card", "ann", "bob", "10", "PX", 1000)

    def fill_log():
        for _ in range(1000):
            node.call("SET", "filler", "x" * 50_000)

    with pytest.raises(OSError, match="No space"):
        (disk / "filler").write_bytes(bytes(32 << 20))
    with pytest.raises(ReplyError, match="MISCONF"):
        fill_log()
    with pytest.raises(ReplyError, match="MISCONF"):
        node.call(*OVERDRAW)
    assert (node.call("LEDGER.BALANCE", "wallet", "ann"), node.call("LEDGER.GET", "wallet", "order")) == ("100.00", None)

    (disk / "filler").unlink()
    wait_for(lambda: node.call("XLEN", JOURNAL) == 6, "the release of the hold")
    wait_for(lambda: node.call("LEDGER.TRANSFER", "wallet", "more", "bank", "ann", "400"), "room in the log")
    node.call(*OVERDRAW)
    assert node.call("LEDGER.BALANCE", "wallet", "bob") == "500.00"
