"""Upgrades two shards of the last release under load, while a ledger's slot moves between the versions."""

import pytest
from servers import flavour_of
from servers.polling import WAIT_SECONDS_MAX, wait_for
from servers.shards import Deployment, spread_tags

from .payments import Payer, Payments

pytestmark = [pytest.mark.long, pytest.mark.alone]

# The tag of a ledger on each shard, and that of a ledger which moves.
TAGS = spread_tags(3)
MOVING_TAG = TAGS[1]


def test_shards_are_upgraded_go_back_and_lose_no_payment(old, old_level, new_level, server):
    with Deployment(old, 2) as deployment:
        deployment.join_all()
        first, second = deployment.groups
        deployment.move_slot(MOVING_TAG, 1)
        payers = [Payer(deployment.call_by_key, f"{{{tag}}}wallet", "payee") for tag in TAGS]
        with Payments(payers) as payments:
            for group, program in ((first, server), (second, server), (first, old), (second, old)):
                roll(group, program, payments)
                move_and_return(deployment, payments)
            for group in deployment.groups:
                roll(group, server, payments)
            expect_level(deployment, old_level)

            for group in deployment.groups:
                wait_for(lambda group=group: group.followers()[0].call("RAFT", "UPGRADE"), "RAFT UPGRADE")
                payments.wait_for_progress()
            expect_level(deployment, new_level)
            move_and_return(deployment, payments)
        payments.check()
        for group in deployment.groups:
            group.kill()
        for group in deployment.groups:
            group.start()
        payments.check_other_spelling()


def roll(group, program, payments):
    for node in group.nodes:
        # The next program must read this one's snapshot and its log.
        node.call("SAVE")
        payments.wait_for_progress()
        assert node.stop(WAIT_SECONDS_MAX) == 0
        node.flavour = flavour_of(program)
        group.restart(node)
        payments.wait_for_progress()


def move_and_return(deployment, payments):
    for shard in (2, 1):
        deployment.await_no_failed_node(deployment.groups)
        deployment.move_slot(MOVING_TAG, shard)
        payments.wait_for_progress()


def expect_level(deployment, level):
    for node in deployment.nodes:
        wait_for(lambda node=node: node.info()["raft_format_level"] == str(level), f"level {level} at {node.address}")
        assert (node.directory / "identity").read_text().startswith(f"holdfast-identity {level}\n")
