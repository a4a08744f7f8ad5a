"""Clusters that wait for HOLDFAST RESTORE."""

import re

from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.resp3 import Client, ReplyError

from .scene import Node


def waiting_cluster(scene, name, prepare=lambda nodes: None):
    nodes = [Node(scene, f"{name}{number}", ["--holdfast-backup-location", scene.url]) for number in (1, 2, 3)]
    prepare(nodes)
    for node in nodes:
        node.join(nodes)
        node.launch()
    for node in nodes:
        await_restore_advice(node)
    return nodes


def await_restore_advice(node):
    wait_for(lambda: re.search(": LOADING .*HOLDFAST RESTORE", ask(node, "GET", "balance") or ""), "the advice")


def restore(node, *words):
    """Repeats the command only after a stall has cost the node its quorum."""
    return wait_for(lambda: "has no quorum" not in (reply := ask(node, "HOLDFAST", "RESTORE", *words)) and reply, "an answer")


def may_have_restored(reply):
    return reply == "OK" or "from this restore or another" in reply


def ask(node, *words):
    with Client(node.port, timeout=WAIT_SECONDS_MAX) as client:
        return send(client, *words)


def send(client, *words):
    """The reply, or the text of the error."""
    try:
        return client(*words)
    except ReplyError as error:
        return str(error)
