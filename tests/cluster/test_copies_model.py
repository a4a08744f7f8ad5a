"""A model of "Copies and moves" in docs/internals/invariants.md: copies stay out, and nodes can still move.

Members 1 to 3 found a shard, 4 is added later and is in no other list, and 9 is a second shard. Member 1 starts at
the address A1, moves to B1, and has its copy at C1. Every vote, append, forwarded command, repair and slot map needs
a handshake, so it is a fault if an original accepts one from a copy.
"""
import random
from dataclasses import dataclass, field
from itertools import product

import pytest

FOUNDERS, ADDED, SHARD = (1, 2, 3), 4, 9
MEMBERS = (*FOUNDERS, ADDED, SHARD)
RULES = frozenset({
    "answerer checks", "caller checks", "whole list is sent", "list is known", "log is known", "peers are known",
    "start looks", "copy is marked", "mark is inherited", "peer looks", "clients get proven addresses",
})


class Fault(Exception):
    """A promise is broken."""


@dataclass
class Node:
    member: int
    listed: dict
    log: dict  # The membership and the slot map. Empty in a new directory.
    directory: object = 0
    is_marked: bool = False
    heard: set = field(default_factory=set)  # From accepted peers; lost at a restart.
    proven: dict = field(default_factory=dict)  # Where its own calls were accepted; lost too.

    @property
    def address(self):
        return self.listed[self.member]

    def known(self):
        return {*self.listed.values(), *self.log.values(), *self.heard}


@dataclass
class World:
    rules: frozenset
    is_strict: bool
    up: dict = field(default_factory=dict)

    def has_double(self, present, addresses):
        nodes = {id(it): it for it in (*present, *(self.up[at] for at in addresses if at in self.up))}
        return len({(it.member, it.directory) for it in nodes.values()}) < len(nodes)

    def start(self, node):
        node.heard, node.proven = set(), {}
        node.is_marked &= "copy is marked" in self.rules
        if "start looks" in self.rules and node.log:
            node.is_marked |= self.has_double([node], node.known())

    def accepts(self, node, peer):
        sent = set(peer.listed.values()) if "whole list is sent" in self.rules else {peer.address}
        known = {"list is known": node.listed.values(), "log is known": node.log.values(), "peers are known": node.heard}
        if any(rule in self.rules and not sent.isdisjoint(addresses) for rule, addresses in known.items()):
            return True
        if self.is_strict or node.is_marked or peer.is_marked:
            return False
        return "peer looks" not in self.rules or not self.has_double([node, peer], node.known() | sent)

    def handshake(self, caller, answerer):
        """The answerer decides and records first, as in the protocol."""
        for node, peer, check in ((answerer, caller, "answerer checks"), (caller, answerer, "caller checks")):
            if check in self.rules and not self.accepts(node, peer):
                return False
            if is_copy(peer.address) and not is_copy(node.address):
                raise Fault(f"{node.address} accepts {peer.address}")
            if are_mates(node.member, peer.member):
                node.heard |= {peer.address, *(at for it, at in (peer.log | peer.proven).items() if are_mates(it, node.member))}
        caller.proven[answerer.member] = answerer.address
        return True

    def work(self, node, leads):
        """Calls every address that the node has. With a majority, a leader logs its members' addresses and replicates."""
        peers = [self.up[at] for at in sorted(node.known() - {node.address}) if at in self.up]
        peers = [it for it in peers if node.log and self.handshake(node, it)]
        mates = [node, *(it for it in peers if are_mates(node.member, it.member))]
        for peer in peers:
            if not are_mates(node.member, peer.member) and peer.log:  # Shards tell each other their members; B is newer than A.
                for to, source in ((node, peer), (peer, node)):
                    to.log |= {it: max(at, to.log.get(it, at)) for it, at in source.log.items() if are_mates(it, source.member)}
        voters = [it for it in node.log if are_mates(it, node.member)]
        if leads and voters and 2 * len({it.member for it in mates}) > len(voters):
            node.log |= {it.member: it.address for it in mates}
            for mate in mates:
                mate.is_marked |= not mate.log and node.is_marked and "mark is inherited" in self.rules
                mate.log = dict(node.log)


def is_copy(address):
    return address.startswith("C")


def are_mates(one, other):
    return (one == SHARD) == (other == SHARD)


def new_node(member, place, members):
    named = (SHARD,) if member == SHARD else (*FOUNDERS, member)
    return Node(member, {it: f"{place}{it}" for it in named}, {it: f"A{it}" for it in members})


def run_copies(world, dice, originals_stay_up):
    """Any directories are copied. Nodes on both sides stop, restart, lose their disks and move.

    Without the option, the originals run either when their copies start, or ever after.
    """
    originals = [new_node(it, "A", MEMBERS) for it in MEMBERS]
    copies = [new_node(it, "C", MEMBERS) for it in dice.sample(MEMBERS, dice.randint(1, len(MEMBERS)))]
    world.up = {} if world.is_strict or originals_stay_up else {it.address: it for it in originals}
    for copy in copies:
        world.start(copy)
    for step in range(40):
        nodes = originals + copies
        world.up = {it.address: it for it in nodes if dice.random() < 0.7 or originals_stay_up and it in originals}
        node, event = dice.choice(nodes), dice.choice(["work"] * 5 + ["restart", "wipe", "move", "stale IP"])
        if event == "work":
            world.work(node, dice.random() < 0.5)
        elif event == "stale IP":  # A host name still leads to an IP that another machine has taken.
            peer = dice.choice(nodes)
            # An empty node has no data that it could bring in, and no mark yet.
            if world.is_strict or node.log and peer.log:
                world.handshake(node, peer)
        else:
            if event == "wipe" and not originals_stay_up:
                node.log, node.directory, node.is_marked = {}, step + 1, False
            if event == "move" and not is_copy(node.address) and not originals_stay_up:
                node.listed[node.member] = f"B{node.member}"
            world.start(node)
        named = set(node.log.values())
        if "clients get proven addresses" in world.rules:
            named &= {*node.listed.values(), *node.proven.values()}
        if is_copy(node.address) and not all(map(is_copy, named)):
            raise Fault(f"{node.address} sends its clients to {min(named)}")


def check_copies(rules):
    for seed, (is_strict, originals_stay_up) in product(range(1000), [(True, False), (False, False), (False, True)]):
        run_copies(World(rules, is_strict), random.Random(seed), originals_stay_up)


def plans():
    """Any founders move, in any order or together. Each list has the old or the new address of each other mover."""
    for turns in product(range(4), repeat=3):
        movers = {member: turn for member, turn in zip(FOUNDERS, turns, strict=True) if turn}
        if movers and set(movers.values()) == set(range(1, max(turns) + 1)):
            entries = [(owner, other) for owner in movers for other in movers if owner != other]
            for places in product("AB", repeat=len(entries)):
                place = dict(zip(entries, places, strict=True)) | {(it, it): "B" for it in movers}
                lists = {owner: {it: f"{place.get((owner, it), 'A')}{it}" for it in FOUNDERS} for owner in movers}
                yield [{it: lists[it] for it in movers if movers[it] == turn} for turn in range(1, max(turns) + 1)]


def succeeds(world, plan, members, leader):
    """Whether after each step every log has every member's address."""
    nodes = {it: new_node(it, "A", members) for it in members}
    for step in plan:
        nodes |= {it: Node(it, listed, nodes[it].log) for it, listed in step.items()}
        world.up, truth = {it.address: it for it in nodes.values()}, {it: node.address for it, node in nodes.items()}
        for member in step:
            world.start(nodes[member])
        for _ in range(6):
            for node in nodes.values():
                world.work(node, node.member in (leader, SHARD))
            if all(it.log == truth for it in nodes.values()) and nodes[leader].proven | {leader: truth[leader]} == truth:
                break
        else:
            return False
    return True


def works_with_option(plan, members):
    """All nodes move at once, or each changes only its own entry, or each new list has a member that stays."""
    if len(plan[0]) == len(members):
        return True
    if all(at.startswith("A") or it == owner for step in plan for owner in step for it, at in step[owner].items()):
        return True
    now = {it: f"A{it}" for it in members}
    for step in plan:
        if not all(any(it not in step and now[it] == at for it, at in listed.items()) for listed in step.values()):
            return False
        now |= {it: f"B{it}" for it in step}
    return True


def check_moves(rules):
    """Each move that works without any check must still work. Returns their number."""
    count, unchecked = 0, RULES - {"answerer checks", "caller checks"}
    for plan, extra, leader, is_strict in product(plans(), [(), (ADDED, SHARD)], (1, 3), (True, False)):
        case = (plan, FOUNDERS + extra, leader)
        if is_strict and not works_with_option(plan, FOUNDERS + extra):
            continue
        if succeeds(World(rules, is_strict), *case):
            count += 1
        elif succeeds(World(unchecked, is_strict), *case):
            raise Fault(f"this move is stuck: {case}")
    return count


def test_copies_stay_out_and_nodes_move():
    check_copies(RULES)
    assert check_moves(RULES) > 4000


@pytest.mark.long
@pytest.mark.parametrize("rule", sorted(RULES))
def test_each_rule_is_needed(rule):
    with pytest.raises(Fault):
        check_copies(RULES - {rule})
        check_moves(RULES - {rule})
