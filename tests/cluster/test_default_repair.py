"""Self-repair needs no option, but waits while anyone could ask for it."""

import shutil
from collections.abc import Callable

from servers.group import Group, Node
from servers.polling import wait_for

OPTIONAL = ("--cluster-secret-optional", "yes")


def without(node: Node, option: str) -> None:
    at = node.extra.index(option)
    node.extra = node.extra[:at] + node.extra[at + 2 :]


def test_a_lost_disk_is_repaired_once_the_secret_is_required(start_group: Callable[..., Group]) -> None:
    group = start_group(*OPTIONAL)
    group.kill()
    for node in group.nodes:
        without(node, "--holdfast-self-repair")
    group.start()
    assert wait_for(lambda: group.leader().call("SET", "balance", 100), "a write") == "OK"

    lost = group.followers()[0]
    lost.kill()
    shutil.rmtree(lost.directory)
    lost.directory.mkdir()
    without(lost, OPTIONAL[0])
    lost.start()
    lost.await_log("its secret is optional")

    for node in group.nodes:
        if node is not lost:
            node.kill()
            without(node, OPTIONAL[0])
    group.start()
    assert wait_for(lambda: lost.call("GET", "balance"), "the repair") == "100"
