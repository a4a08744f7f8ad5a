//! Whether this process may act as its member: is it a copy, and has a member been forced out of its
//! cluster? Only the addresses that its list and its log lead to count, so a copy cannot stop its original.

use holdfast_wal::mutants::{Mutant, has};

use super::doubles::{self, Witness};
use super::facts::{Addresses, Facts, Members, Start, addresses, addresses_of, lists_any};
use super::{Decision, Verdict};
use crate::Presence;

pub(super) fn decide(facts: &Facts<'_>, start: &Start) -> Decision {
    let (listed, marked) = (facts.listed(), facts.originals.map(addresses));
    if let Some(shared) = (marked.iter()).find_map(|it| it.intersection(&listed).next()) {
        return Verdict::Stop((*shared).to_owned()).into();
    }
    let (logged, is_searching) = (logged(facts, start), is_searching(facts, start));
    let known = &listed | &logged;
    let reach = match is_searching {
        true => with_reported(facts, known.clone()),
        false => known.clone(),
    };
    let running = doubles::witnesses(facts, &reach, 0);
    let mut originals = originals(facts, start, &logged, &running);
    if has(Mutant::CopyIgnoresOriginal) {
        originals.clear();
    }
    let marked = marked.unwrap_or_default();
    if !originals.is_subset(&marked) {
        return Verdict::Mark(
            originals
                .union(&marked)
                .map(|it| (*it).to_owned())
                .collect(),
        )
        .into();
    }

    let mut ask = doubles::unproven(&running);
    ask.extend(known.iter().filter(|it| facts.replies.at(it).is_none()));
    let verdict = match start.forced_out.or_else(|| forced_member(facts, start)) {
        _ if !ask.is_empty() && !start.has_waited => Verdict::Wait,
        Some(id) => return Verdict::Bar(id).into(),
        None => Verdict::Proceed,
    };
    ask.extend(silent_members(facts, start));
    ask.extend(reach.iter().filter(|_| is_searching));
    let ask = ask.into_iter().map(str::to_owned).collect();
    Decision { verdict, ask }
}

/// Where its log had the members at its start. A forced start replaces them all on this node's word alone.
fn logged<'a>(facts: &Facts<'_>, start: &'a Start) -> Addresses<'a> {
    match facts.own.was_forced {
        true => &addresses_of(&start.first) | &addresses_of(&start.former),
        false => addresses_of(&start.first),
    }
}

/// A node that has moved asks everywhere until its address is committed, since its original may
/// have been down, or have moved itself.
fn is_searching(facts: &Facts<'_>, start: &Start) -> bool {
    let own = facts.own;
    let is_here = |address: &str| {
        let answer = facts.replies.answer_at(address);
        address == own.address() || answer.is_some_and(|it| it.presence.process == own.process)
    };
    let is_logged = |members| address_in(members, own).is_some_and(is_here);
    let is_settled = is_logged(&start.latest) && is_logged(&start.committed);
    !own.is_copy && !is_settled && start.latest.len() > 1
}

/// Adds where the processes at these addresses have their members, and so on.
fn with_reported<'a>(facts: &Facts<'a>, mut reach: Addresses<'a>) -> Addresses<'a> {
    let mut waiting = Vec::from_iter(reach.clone());
    while let Some(address) = waiting.pop() {
        let answer = facts.replies.answer_at(address);
        let reported = addresses(answer.iter().flat_map(|it| &it.members_at));
        waiting.extend(reported.into_iter().filter(|it| reach.insert(it)));
    }
    reach
}

/// The addresses of the cluster that this directory is a copy of. Empty if the answers show no such cluster.
fn originals<'a>(
    facts: &Facts<'a>,
    start: &Start,
    logged: &Addresses<'_>,
    running: &[Witness<'a>],
) -> Addresses<'a> {
    let (own, listed) = (facts.own, facts.listed());
    let is_logged = |it: &Presence| logged.contains(it.address());
    let is_listed = |it: &Presence| listed.contains(it.address());
    let is_original = |copy: &Presence, other: &Presence| {
        match (copy.process == own.process, is_logged(own)) {
            (true, false) => true,
            // A name of this node's cluster may lead to an IP that a copy has taken.
            (true, true) => is_logged(other),
            (false, false) => is_listed(copy) && !is_listed(other),
            (false, true) => false,
        }
    };
    let found = doubles::proven(running).filter(|(copy, other)| {
        is_original(copy.presence, other.presence)
            && !is_leftover(facts, start, copy.presence, other)
    });
    let answers = found.filter_map(|(_, other)| facts.replies.answer_at(other.at?));
    addresses(answers.flat_map(|it| it.presence.list.iter().chain(&it.members_at)))
}

/// Whether the membership has moved a directory from `other` to `moved`, and outranks `other`.
///
/// It need not be known to be committed: if it is, `moved` may have acknowledged writes that `other` lacks.
fn is_leftover(facts: &Facts<'_>, start: &Start, moved: &Presence, other: &Witness<'_>) -> bool {
    let address = Some(moved.address());
    if address_in(&start.latest, moved) != address || other.presence.address() == moved.address() {
        return false;
    }
    // A clone gives itself a membership too. It does so by force, or with other copies while the
    // first answer of its original, with which it shares no address, is on its way.
    let is_forced_clone = facts.own.was_forced && other.presence.cluster != facts.own.cluster;
    let is_first_answer = other.at.is_some_and(|at| {
        let reply = facts.replies.at(at);
        address_in(&start.first, moved) == Some(at) && reply.is_some_and(|it| !it.has_failed)
    });
    let is_hasty_clone = is_first_answer && !lists_any(other.presence, &facts.listed());
    !is_forced_clone && !is_hasty_clone
}

/// A member whose directory a forced start has taken out of this cluster.
fn forced_member(facts: &Facts<'_>, start: &Start) -> Option<u64> {
    let cluster = facts.own.cluster?;
    let known = &facts.listed() | &addresses_of(&start.latest);
    facts.list.iter().find_map(|listed| {
        let member = start.latest.get(&listed.id)?;
        let it = &facts.replies.answer_at(&listed.peer_address)?.presence;
        // A name may lead to an IP that a forced clone has taken.
        let is_member = it.dir_id == member.dir_id && lists_any(it, &known);
        (is_member && it.was_forced && it.cluster != Some(cluster)).then_some(listed.id)
    })
}

/// The listed members that have never answered. Any of them may have been forced.
fn silent_members<'a>(facts: &Facts<'a>, start: &Start) -> Addresses<'a> {
    let is_member = |id| start.latest.len() > 1 && start.latest.contains_key(&id);
    let members = facts.list.iter().filter(|it| is_member(it.id));
    let at = members.map(|it| &it.peer_address);
    addresses(at.filter(|it| facts.replies.answer_at(it).is_none()))
}

fn address_in<'a>(members: &'a Members, process: &Presence) -> Option<&'a str> {
    let member = members.values().find(|it| it.dir_id == process.dir_id);
    member.map(|it| it.address.as_str())
}
