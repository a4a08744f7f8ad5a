//! Whether this process may talk to another: tells a peer that has moved from a copy of one. To let
//! a copy in cannot be undone, so a peer waits until each question about it has had a whole attempt.

use super::doubles::{self, Witness};
use super::facts::{Addresses, Facts, Peer, Placement, Test, addresses, lists_any};
use super::{Decision, Refusal, Verdict};

pub(super) fn decide(facts: &Facts<'_>, peer: &Peer<'_>) -> Decision {
    let (own, presence) = (facts.own, peer.presence);
    if peer.test == Test::Moved {
        return judge_move(facts, peer);
    }
    let is_original = facts.originals.is_some_and(|it| presence.lists_any(it));
    let is_listed = presence.lists_any(peer.known) || lists_any(presence, &facts.listed());
    if !is_listed || is_original {
        let [peer, own] = [presence, own].map(|it| it.address().to_owned());
        return Verdict::Refuse(Refusal::Stranger { peer, own }).into();
    }
    if let Some(refusal) = leftover(peer) {
        return Verdict::Refuse(refusal).into();
    }
    match peer.test {
        Test::Caller(others) => call_back(facts, peer, others),
        _ => Verdict::Proceed.into(),
    }
}

/// Either end may still be where its log has it, while the other's committed membership has replaced that address.
fn leftover(peer: &Peer<'_>) -> Option<Refusal> {
    let is_replaced = |it: &&Placement| {
        let (logged, committed) = (&it.logged, &it.committed);
        let is_at =
            |address: &String| it.listed == *address || it.found_at.as_ref() == Some(address);
        let is_superseded = it.is_logged_committed && committed.at > logged.at;
        is_superseded && is_at(&logged.address) && !is_at(&committed.address)
    };
    let replaced = peer.placements.iter().find(is_replaced)?;
    Some(Refusal::Leftover {
        old: replaced.logged.address.clone(),
        new: replaced.committed.address.clone(),
    })
}

/// A peer with new addresses has moved, unless some directory runs both there and at the known ones.
fn judge_move(facts: &Facts<'_>, peer: &Peer<'_>) -> Decision {
    let (own, presence, since) = (facts.own, peer.presence, peer.case.since);
    if presence.is_copy != own.is_copy {
        let marked = if presence.is_copy { presence } else { own };
        return Verdict::Refuse(Refusal::Marked(marked.address().to_owned())).into();
    }
    let places = addresses(peer.known.iter().chain(&own.list).chain(&presence.list));
    let mut running = doubles::witnesses(facts, &places, since);
    running.push(Witness::running(presence, since));
    let found = doubles::proven(&running).next();
    let found = found.map(|pair| [pair.0, pair.1].map(|it| it.presence.address().to_owned()));
    if let Some(double) = peer.case.double.clone().or(found) {
        return Verdict::Refuse(Refusal::Double(double)).into();
    }
    let mut ask = doubles::unproven(&running);
    let is_open = |at: &&str| facts.replies.at(at).is_none_or(|it| it.ended < since);
    ask.extend(places.into_iter().filter(is_open));
    match ask.is_empty() {
        true => Verdict::Proceed.into(),
        false => asking(Verdict::Wait, ask),
    }
}

/// A copy that still has the list of its original does not answer at an address of its own.
fn call_back(facts: &Facts<'_>, peer: &Peer<'_>, others: &[String]) -> Decision {
    let presence = peer.presence;
    let mut places = addresses(others.iter().chain(presence.list.first()));
    let mut answers = places.iter().filter_map(|at| facts.replies.answer_at(at));
    if answers.any(|it| it.presence.process == presence.process) {
        return Verdict::Proceed.into();
    }
    let since = peer.case.since;
    let is_open = |at: &&str| facts.replies.at(at).is_none_or(|it| it.asked < since);
    if places.iter().any(is_open) {
        places.retain(is_open);
        return asking(Verdict::Wait, places);
    }
    let address = presence.address().to_owned();
    let failure = facts.replies.at(&address).and_then(|it| it.failure.clone());
    let refusal = Refusal::Unconfirmed { address, failure };
    asking(Verdict::Refuse(refusal), places)
}

fn asking(verdict: Verdict, at: Addresses<'_>) -> Decision {
    let ask = at.into_iter().map(str::to_owned).collect();
    Decision { verdict, ask }
}
