"""The raise of an old directory to format level 9: a quorum is enough, a power cut loses nothing, and settings may differ."""

import contextlib
import itertools
import random
import shutil

import pytest
from crashes.shim import Shim, cut
from servers.group import Node
from servers.polling import wait_for

from . import test_ledgers as ledgers
from .fixtures import unpack

FIRST_RELEASE = "release-0.1.0"
OPTIONS = (*ledgers.OPTIONS, "--enable-debug-command", "yes", "--wal-segment-bytes", "1mb")
NEVER_LEADS = ("--replica-priority", "0")


def part_for(nodes):
    return "single" if len(nodes) == 1 else "cluster"


@contextlib.contextmanager
def old_nodes(server, folder, own_options, release=FIRST_RELEASE):
    """The first nodes of the fixture, not started yet. With several, it is that of three nodes."""
    shutil.rmtree(folder, ignore_errors=True)
    unpack(f"{release}/{part_for(own_options)}", folder)
    nodes = [Node(server, number, OPTIONS, directory=folder / f"node-{number + 1}") for number in range(3)]
    for node, options in zip(nodes, own_options, strict=False):
        if len(own_options) > 1:
            node.join(nodes)
        node.extra += options
    try:
        yield nodes[: len(own_options)]
    finally:
        for node in nodes:
            node.kill()


def digest_once_raised(node):
    """The digest of the node's own data."""

    def is_raised():
        info = node.info()
        return info["raft_format_level"] == "9" and info["loading"] == "0" and node.call("DBSIZE")

    wait_for(is_raised, "format level 9")
    assert (node.directory / "identity").read_text().startswith("holdfast-identity 9\n")
    return node.call("DEBUG", "DIGEST")


def survives_raise(node, names):
    """Waits until the node has died, or has converted these ledgers and served a write."""

    def has_ended():
        is_converted = ledgers.are_converted(node, names)
        return is_converted and node.call("SET", "raised", "1") and node.call("DEL", "raised")

    wait_for(lambda: not node.alive() or has_ended(), "the end of the raise")
    return node.alive()


def check_and_drop(nodes, names):
    """A converted ledger has the time of its conversion, so replies compare it, and no digest."""
    if names:
        ledgers.await_conversion(nodes[0], part_for(nodes))
        for replies in ("resends", "reads"):
            ledgers.check_replies(nodes[0], part_for(nodes), replies)
    for name in names:
        assert nodes[0].call("LEDGER.DROP", name) == 1


@pytest.mark.parametrize(("release", "level"), [(FIRST_RELEASE, "1"), (ledgers.RELEASE, "8")], ids=["first", "ledgers"])
@pytest.mark.parametrize(
    "own_options", [[()], [(), NEVER_LEADS], [NEVER_LEADS, ()]], ids=["single", "leader", "follower"]
)
def test_a_power_cut_at_each_sync_of_the_raise_loses_nothing(server, files, own_options, release, level):
    names = ledgers.names_of(part_for(own_options)) if release == ledgers.RELEASE else []
    with old_nodes(server, files / "nodes", own_options, release) as nodes:
        for node in nodes:
            node.launch()
        check_and_drop(nodes, names)
        expected = digest_once_raised(nodes[0])

    levels_at_cut = set()
    for count in itertools.count(1):
        with old_nodes(server, files / "nodes", own_options, release) as nodes:
            victim, shim = nodes[0], Shim(nodes[0].directory)
            plain = victim.environment
            victim.environment = {**plain, **shim.environment(), "POWERCUT_KILL_AT": str(count)}
            for node in nodes:
                node.launch()
            has_survived = survives_raise(victim, names)
            victim.kill()
            cut(shim, random.Random(count))
            levels_at_cut.add((victim.directory / "identity").read_text().split()[1])
            victim.environment = plain
            victim.launch()
            wait_for(lambda victim=victim: victim.call("DEL", "raised") is not None, "a leader")
            check_and_drop(nodes, names)
            for node in nodes:
                wait_for(lambda node=node: digest_once_raised(node) == expected, f"the data, at sync {count}")
        if has_survived:
            break
    assert levels_at_cut == {level, "9"}


def policy_of(node):
    return node.call("CONFIG", "GET", "maxmemory-policy")["maxmemory-policy"]


def test_nodes_of_level_one_keep_their_different_settings(server, files):
    policies = ["noeviction", "allkeys-lru", "volatile-ttl"]
    own_options = [
        ("--maxmemory-policy", policy, "--hash-max-listpack-entries", str(entries), "--databases", str(databases))
        for policy, entries, databases in zip(policies, [0, 4, 1000], [16, 20, 32], strict=True)
    ]
    with old_nodes(server, files / "nodes", own_options) as nodes:
        digests = {digest_once_raised(node) for node in [node.launch() for node in nodes]}
        assert len(digests) == 1
        assert [policy_of(node) for node in nodes] == policies
        for node in nodes:
            wait_for(lambda node=node: "maxmemory-policy" in node.info()["config_differs_between_nodes"], "the report")

        assert nodes[0].call("CONFIG", "SET", "maxmemory-policy", "noeviction") == "OK"
        for node in nodes:
            wait_for(lambda node=node: policy_of(node) == "noeviction", "the setting")
