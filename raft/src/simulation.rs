//! A node in a simulation: it runs on the caller's runtime, whose clock stands still between turns; its log has no threads;
//! its choices come from a seed.
//!
//! Everything else is as in a server: the same tasks, the same log, the same greetings. What always holds: with one seed, and
//! the same calls in the same order, all nodes of a thread do the same.

use holdfast_wal::storage::SimulatedDisk;
use holdfast_wal::{Stepper, Wal};

use crate::node::start;
use crate::storage::log_store::GROUP;
use crate::types::codec;
pub use crate::types::runtime::seeded::{Chance, is_running, seed};
use crate::{Events, Options, Raft, RaftError};

/// What a log says that its node has promised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Promise {
    /// The term of its last vote.
    pub term: u64,
    /// For whom it voted.
    pub voted_for: u64,
    /// That node leads in this term: whoever voted for another one follows it all the same.
    pub leads: bool,
    /// The index behind its last entry.
    pub end: u64,
}

/// What the log, as it is in memory, says.
///
/// # Errors
/// Its state cannot be read.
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

/// A node that was started.
pub struct Started {
    /// Its handle.
    pub raft: Raft,
    /// What it says.
    pub events: Events,
    /// Its log, and who drives it.
    pub wal: Wal,
    /// See [`Stepper`].
    pub stepper: Stepper,
    /// What the log said when it had been recovered, before the start changed anything.
    pub recovered: Promise,
}

/// Starts a node as tasks of the current runtime, with its log on a simulated disk.
///
/// # Errors
/// As [`Raft::start`].
pub async fn start(options: Options, disk: SimulatedDisk) -> Result<Started, RaftError> {
    let mut opened = None;
    let (prepared, handle_parts) = start::prepare(options, |options| {
        let (wal, recovery, stepper) = Wal::open_stepped(options, disk)?;
        opened = Some((wal.clone(), stepper, promise_of(&wal)));
        Ok((wal, recovery))
    })?;
    let (wal, stepper, recovered) =
        opened.ok_or(RaftError::Fatal("the log was not opened".to_owned()))?;
    let (openraft, running) = prepared.build().await?;
    let closing = wal.clone();
    tokio::spawn(async move {
        running.await;
        if let Err(error) = closing.close() {
            tracing::debug!("the log is not closed: {error}");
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
