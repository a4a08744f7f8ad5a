//! A *stranger* is a group at the address of a shard that it is not: it has started empty, or from
//! data that does not know the deployment. Clients still come to it, so it must serve no keys.
//!
//! Its log cannot tell it that. The polls of the other shards do, because each names the shard that
//! it wants. A node remembers this until it becomes a shard or restarts.
//!
//! Nor can a shard's log tell that it is an old copy, or has been replaced. So a new leader briefly
//! holds commands until it has compared maps with the other shards once. Any node that starts holds
//! them until its first polls are answered, because it names no shard to clients before that.

use std::collections::BTreeSet;
use std::time::Instant;

use holdfast_engine::command::{Flags, Routing};
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use tracing::error;

use super::link::wire::Destination;
use super::peers;
use crate::client::calls::Call;
use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::exec::inspect;
use crate::node::features;
use crate::platform::clock;
use crate::shards::accept;

/// The page that says what to do.
pub(crate) const RUNBOOK: &str = "docs/runbooks/lost-shard.md";

/// A poller tries one address in each period. The wait for it has this many periods to spare.
const SPARE_POLLS: usize = 2;
/// With fewer voters, no election or bootstrap gives a poll the time to arrive.
const SLOW_START_VOTERS_MIN: usize = 3;

/// The evidence that this node is a stranger.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The shard that others expect at this address.
    expected: Option<Destination>,
    /// Another group has been recovered as this shard.
    is_replaced: bool,
    is_logged: bool,
    /// After a start, the time by which the first poll would have come.
    polled_by: Option<Instant>,
    /// The shards whose maps this process has merged, or found equal to its own.
    compared: BTreeSet<u32>,
    /// When a new leader stops waiting for the remaining maps.
    compared_by: Option<Instant>,
    /// The first polls of the other shards are still to be answered.
    is_starting: bool,
    /// When a node that starts stops waiting for that.
    answered_by: Option<Instant>,
}

/// Why a command does not run now.
pub(crate) enum Objection {
    Wait,
    Refuse(ClusterError),
}

impl Evidence {
    /// Whether commands have to pass [`objection`].
    #[inline]
    pub(crate) const fn is_in_doubt(&self) -> bool {
        self.expected.is_some()
            | self.polled_by.is_some()
            | self.compared_by.is_some()
            | self.is_starting
    }

    pub(super) const fn is_replaced(&self) -> bool {
        self.is_replaced
    }
}

/// Called when a node with a peer port starts, or has imported a shard.
pub(super) fn start(core: &mut Core) {
    core.features.shards.evidence.polled_by = Some(end_of_wait(core, 0));
    core.features.shards.evidence.is_starting = true;
}

/// Called when this node starts to lead.
pub(super) fn start_leading(core: &mut Core) {
    // A leader exchanges one map in each period.
    let count = uncompared(core).count();
    let has_to_wait = count > 0 && !core.config.cluster.is_empty();
    core.features.shards.evidence.compared_by = has_to_wait.then(|| end_of_wait(core, count));
}

fn end_of_wait(core: &Core, extra_polls: usize) -> Instant {
    let polls_count = core.config.cluster.len() + SPARE_POLLS + extra_polls;
    clock::now() + (peers::POLL_PERIOD * polls_count as u32).min(core.config.sharding.link_timeout)
}

/// The other shards that may be up, and may know that this node's map is outdated.
fn uncompared(core: &Core) -> impl Iterator<Item = u32> {
    let map = core.group.keyspace().slots.iter();
    map.flat_map(super::other_shards).filter(|shard| {
        let is_down = peers::view(core, *shard).is_some_and(|view| view.is_down);
        !is_down && !core.features.shards.evidence.compared.contains(shard)
    })
}

/// Called when this node knows all that `shard` has answered about its map. The map in a request
/// does not count: its sender may have been trying to deliver it since before a move.
pub(super) fn note_comparison(core: &mut Core, shard: u32) {
    core.features.shards.evidence.compared.insert(shard);
}

/// Called when another shard starts to poll this node.
pub(super) fn note_poll(core: &mut Core, to: Destination) {
    if is_stranger_to(core, to) {
        core.features.shards.evidence.expected = Some(to);
    }
}

/// Called when another shard's map names a newer group as this shard.
pub(super) const fn note_replacement(core: &mut Core, map: &SlotMap) {
    core.features.shards.evidence.expected = Some(Destination::of(map));
    core.features.shards.evidence.is_replaced = true;
}

/// Drops outdated evidence, and logs the rest. Called in each poll period.
pub(super) fn review(core: &mut Core) {
    review_start(core);
    let expected = unmet_expectation(core);
    // A node that loads, imports or catches up may yet turn out to be the shard.
    let is_certain = core.group.is_leading() && !features::is_loading_import(core);
    let evidence = &mut core.features.shards.evidence;
    evidence.polled_by.take_if(|by| *by <= clock::now());
    evidence.compared_by.take_if(|by| *by <= clock::now());
    evidence.expected = expected;
    let expected = expected.filter(|_| is_certain);
    if !std::mem::replace(&mut evidence.is_logged, expected.is_some())
        && let Some(to) = expected
    {
        error!("ALARM: {}", explain(to));
    }
}

fn review_start(core: &mut Core) {
    let (is_waiting, end) = (awaits_answers(core), end_of_wait(core, 0));
    let has_loaded = core.group.is_leading() || core.group.replication().has_replayed_log();
    let evidence = &mut core.features.shards.evidence;
    if is_waiting {
        evidence.is_starting = clock::now() < *evidence.answered_by.get_or_insert(end);
    } else if has_loaded {
        evidence.is_starting = false;
    }
}

/// Whether this node has just started, and some shard has yet to answer its first poll.
fn awaits_answers(core: &Core) -> bool {
    let mut others = (core.group.keyspace().slots.iter()).flat_map(super::other_shards);
    core.features.shards.evidence.is_starting
        && others.any(|shard| !peers::has_answered(core, shard))
}

/// If this node is a stranger, the shard that clients may take it for.
pub(crate) fn mistaken_for(core: &Core) -> Option<Destination> {
    unmet_expectation(core)
        .filter(|_| core.features.shards.evidence.is_replaced || is_group_alone(core))
}

/// Only the leader knows. A follower may have yet to apply the entry with which its group joined.
fn is_group_alone(core: &Core) -> bool {
    let probes = &core.cluster.probes;
    let leader = topology::leader_id(core).and_then(|id| probes.description(id));
    leads_alone(core)
        || core.group.replication().has_replayed_log() && leader.is_some_and(|it| it.leads_alone)
}

/// Whether this node leads a group that knows no other shard.
pub(crate) fn leads_alone(core: &Core) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    core.group.is_leading() && map.is_none_or(super::is_alone)
}

/// The shard that others expect here, unless the applied log shows this node to be that shard.
fn unmet_expectation(core: &Core) -> Option<Destination> {
    let evidence = &core.features.shards.evidence;
    let expected = evidence.expected;
    expected.filter(|to| evidence.is_replaced || is_stranger_to(core, *to))
}

/// A shard that knows others serves only its own slots, so it may take over any address.
fn is_stranger_to(core: &Core, to: Destination) -> bool {
    core.group.keyspace().slots.as_ref().is_none_or(|map| {
        let is_member = accept::is_here(core, to) && map.shards.get(map.shard).is_some();
        super::is_alone(map) && !is_member
    })
}

/// Whether this leader knows no other shard, and has started too recently to have heard from one.
pub(crate) fn awaits_polls(core: &Core) -> bool {
    let (polled_by, group) = (core.features.shards.evidence.polled_by, &core.group);
    polled_by.is_some_and(|by| clock::now() < by)
        && leads_alone(core)
        && (super::is_on(core) || group.raft().status().voters.len() < SLOW_START_VOTERS_MIN)
}

/// Whether this new leader still waits for the map of another shard.
pub(super) fn awaits_maps(core: &Core) -> bool {
    let compared_by = core.features.shards.evidence.compared_by;
    compared_by.is_some_and(|by| clock::now() < by)
        && core.group.is_leading()
        && uncompared(core).next().is_some()
}

/// Checks an admitted command.
#[cold]
pub(crate) fn objection(core: &Core, session: &Session, call: &Call<'_>) -> Option<Objection> {
    if session.origin.is_internal() || !inspect::any_about_to_run(session, call, misleads) {
        return None;
    }
    let Some(to) = mistaken_for(core) else {
        let waits = awaits_polls(core) || awaits_maps(core) || awaits_answers(core);
        return waits.then_some(Objection::Wait);
    };
    let text = format!("CLUSTERDOWN {}", explain(to));
    Some(Objection::Refuse(ClusterError::Refused(text.into())))
}

/// Whether this command's reply would mislead a client if this node is not the shard that it expects.
fn misleads(command: &Registered, line: &[&[u8]]) -> bool {
    const USE_SLOTS: [Flags; 5] = [
        Flags::READONLY,
        Flags::WRITE,
        Flags::RUNS_SCRIPT,
        Flags::WRAPS_COMMAND,
        Flags::DESCRIBES_SHARDS,
    ];
    USE_SLOTS.into_iter().any(|flag| command.has(flag)) && !command.has(Flags::ALLOW_STRANGER)
        || command.has(Flags::RUNS_TRANSACTION) && line.len() > 1
        || command.rules.routing == Routing::Watches
        || !keys::shard_channels(command, line).is_empty()
}

/// What a stranger says about itself.
pub(crate) fn explain(Destination { deployment, shard }: Destination) -> String {
    format!(
        "this node stands in the place of shard {shard} of deployment {deployment:032x}, but is not that shard, so it serves no keys; see {RUNBOOK}"
    )
}

/// What the other shards say about a stranger at the peer address `address`.
pub(crate) fn describe(shard: u32, address: &str) -> String {
    format!("shard {shard} is missing, and another group has answered at {address}; see {RUNBOOK}")
}
