//! A *stranger* is a group at the address of a shard that it is not: it has started empty, or from
//! data that does not know the deployment. Clients still come to it, so it must serve no keys.
//!
//! Its log cannot tell it that. The polls of the other shards do, because each names the shard that
//! it wants. A node remembers this until it becomes a shard or restarts.

use std::time::Instant;

use holdfast_engine::command::Flags;
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use tracing::error;

use super::link::accept;
use super::link::wire::Destination;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::inspect;
use crate::platform::clock;
use crate::shard::replication::Phase;

/// The page that says what to do.
pub(crate) const RUNBOOK: &str = "docs/runbooks/lost-shard.md";

/// A poller tries one address in each period. The wait for it has this many periods to spare.
const SPARE_POLLS: u32 = 2;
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
        self.expected.is_some() | self.polled_by.is_some()
    }

    pub(super) const fn is_replaced(&self) -> bool {
        self.is_replaced
    }
}

/// Called when a node with a peer port starts.
pub(super) fn start(core: &mut Core) {
    let options = &core.config.sharding;
    let polls_count = core.config.cluster.len() as u32 + SPARE_POLLS;
    let wait = (options.poll_period * polls_count).min(options.link_timeout);
    core.sharding.evidence.polled_by = Some(clock::now() + wait);
}

/// Called when another shard starts to poll this node.
pub(super) fn note_poll(core: &mut Core, to: Destination) {
    if is_stranger_to(core, to) {
        core.sharding.evidence.expected = Some(to);
    }
}

/// Called when another shard's map names a newer group as this shard.
pub(super) const fn note_replacement(core: &mut Core, map: &SlotMap) {
    core.sharding.evidence.expected = Some(Destination::of(map));
    core.sharding.evidence.is_replaced = true;
}

/// Drops outdated evidence, and logs the rest. Called in each poll period.
pub(super) fn review(core: &mut Core) {
    let expected = mistaken_for(core);
    // A node that loads, imports or catches up may yet turn out to be the shard.
    let is_certain = core.shard.phase() == Phase::Leading && !core.transfers.is_loading_import();
    let evidence = &mut core.sharding.evidence;
    evidence.polled_by.take_if(|by| *by <= clock::now());
    evidence.expected = expected;
    let expected = expected.filter(|_| is_certain);
    if !std::mem::replace(&mut evidence.is_logged, expected.is_some())
        && let Some(to) = expected
    {
        error!("ALARM: {}", explain(to));
    }
}

/// If this node is a stranger, the shard that clients may take it for.
pub(crate) fn mistaken_for(core: &Core) -> Option<Destination> {
    let evidence = &core.sharding.evidence;
    let expected = evidence.expected;
    expected.filter(|to| evidence.is_replaced || is_stranger_to(core, *to))
}

/// A shard that knows others serves only its own slots, so it may take over any address.
fn is_stranger_to(core: &Core, to: Destination) -> bool {
    core.shard.keyspace().slots.as_ref().is_none_or(|map| {
        let is_member = accept::is_here(core, to) && map.shards.get(map.shard).is_some();
        super::is_alone(map) && !is_member
    })
}

/// Whether this leader knows no other shard, and has started too recently to have heard from one.
pub(crate) fn awaits_polls(core: &Core) -> bool {
    let (polled_by, shard) = (core.sharding.evidence.polled_by, &core.shard);
    polled_by.is_some_and(|by| clock::now() < by)
        && shard.phase() == Phase::Leading
        && shard.keyspace().slots.as_ref().is_none_or(super::is_alone)
        && (super::is_on(core) || shard.raft().status().voters.len() < SLOW_START_VOTERS_MIN)
}

/// Checks an admitted command.
#[cold]
pub(crate) fn objection(
    core: &Core,
    session: &Session,
    command: &Registered,
    line: &[&[u8]],
) -> Option<Objection> {
    let registry = core.execution.registry();
    if session.is_internal || !inspect::any_about_to_run(registry, session, command, line, misleads)
    {
        return None;
    }
    let Some(to) = mistaken_for(core) else {
        return awaits_polls(core).then_some(Objection::Wait);
    };
    let text = format!("CLUSTERDOWN {}", explain(to));
    Some(Objection::Refuse(ClusterError::Refused(text.into())))
}

/// Whether a stranger's reply to a command would mislead a client of the deployment.
fn misleads(command: &Registered, _: &[&[u8]]) -> bool {
    match command.full_name {
        // An operator needs these to empty the group for SHARD ADD.
        "dbsize" | "flushall" => false,
        "cluster|slots" | "cluster|shards" | "cluster|nodes" | "spublish" | "ssubscribe" => true,
        _ => [
            Flags::READONLY,
            Flags::WRITE,
            Flags::RUNS_SCRIPT,
            Flags::WRAPS_COMMAND,
        ]
        .into_iter()
        .any(|flag| command.has(flag)),
    }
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
