//! Runs a node in a deterministic simulation.
//!
//! The node runs on the caller's runtime, whose clock is paused. Its log has no threads, and its
//! random choices come from a seed. The tasks, the log and the handshakes are the production code.
//! Given the same seed and the same calls in the same order, all nodes on a thread behave
//! identically.

use holdfast_wal::{Recovery, Stepper, Wal, WalError, WalOptions};
use rand::Rng as _;

use crate::node::start;
use crate::storage::log_store::GROUP;
use crate::types::codec;
use crate::types::queue::{self, EventQueue};
pub use crate::types::runtime::seeded::{Chance, is_running, seed};
use crate::types::runtime::seeded::{FOUNDING_LEVEL, STARTING_LOG};
use crate::{Event, Events, Options, Raft, RaftError};

/// The next number of this thread's seeded generator.
#[must_use]
pub fn random_u64() -> u64 {
    Chance.next_u64()
}

/// Makes this thread's new clusters begin at this format level, as those of the previous release did.
pub fn found_at_level(level: u32) {
    FOUNDING_LEVEL.set(level);
}

/// Makes a voter campaign without a pre-vote. The node's runtime must be the current one.
pub fn campaign(raft: &Raft) {
    let openraft = raft.shared.raft.clone();
    tokio::spawn(async move { drop(openraft.trigger().elect(false).await) });
}

/// Passes Raft's events on to the server, so that a simulation can inspect and delay them.
#[derive(Debug)]
pub struct Relay(EventQueue);

impl Relay {
    /// A relay, and the server's end of it.
    #[must_use]
    pub fn open() -> (Self, Events) {
        let (queue, events) = queue::events(usize::MAX);
        (Self(queue), events)
    }

    /// Queues events for the server.
    pub fn pass(&self, events: impl IntoIterator<Item = Event>) {
        self.0.push_all(events);
    }
}

/// The Raft state that a node has stored in its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Promise {
    /// The term of its latest vote.
    pub term: u64,
    /// The node that it voted for.
    pub voted_for: u64,
    /// Whether that node won the term. A node that voted for another candidate still follows the
    /// winner.
    pub leads: bool,
    /// One past the index of its last entry.
    pub end: u64,
}

/// Reads the Raft state from the log's in-memory view.
///
/// # Errors
/// The state record cannot be decoded.
pub fn promise_of(wal: &Wal) -> Result<Promise, RaftError> {
    let bounds = wal.bounds(GROUP);
    let record = bounds.state.map(|bytes| codec::decode_state(&bytes));
    let vote = record.transpose()?.and_then(|record| record.vote);
    Ok(Promise {
        term: vote.map_or(0, |vote| vote.leader_id.term),
        voted_for: vote.map_or(0, |vote| vote.leader_id.voted_for),
        leads: vote.is_some_and(|vote| vote.committed),
        end: bounds.last.map_or(0, |last| last.index.saturating_add(1)),
    })
}

/// A started node.
pub struct Started {
    /// The node's handle.
    pub raft: Raft,
    /// The node's events.
    pub events: Events,
    /// The node's log.
    pub wal: Wal,
    /// Drives the log's I/O.
    pub stepper: Stepper,
    /// The Raft state right after recovery, before startup changed anything.
    pub recovered: Promise,
}

/// Starts a node as tasks of the current runtime. `open` opens its log on a simulated disk.
///
/// # Errors
/// As [`Raft::start_with`].
pub async fn start(
    options: Options,
    open: impl FnOnce(WalOptions) -> Result<(Wal, Recovery, Stepper), WalError>,
    consent: impl FnOnce((u64, u64)) -> Result<(), RaftError>,
) -> Result<Started, RaftError> {
    let mut opened = None;
    let open = |options| {
        let (wal, recovery, stepper) = open(options)?;
        opened = Some((wal.clone(), promise_of(&wal)));
        STARTING_LOG.set(Some(stepper));
        Ok((wal, recovery))
    };
    let (prepared, stepper) = (start::prepare(options, open, consent), STARTING_LOG.take());
    let (prepared, handle_parts) = prepared?;
    let ((wal, recovered), stepper) = opened
        .zip(stepper)
        .ok_or(RaftError::Fatal("the log was not opened".to_owned()))?;
    let (openraft, running) = prepared.build().await?;
    let closing = wal.clone();
    tokio::spawn(async move {
        running.await;
        if let Err(error) = closing.close() {
            tracing::debug!("cannot close the log: {error}");
        }
    });
    let (raft, events) = handle_parts.into_handle(openraft, None);
    Ok(Started {
        raft,
        events,
        wal,
        stepper,
        recovered: recovered?,
    })
}
