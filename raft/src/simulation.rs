//! A node in a simulation: it runs on the caller's runtime, whose clock stands still between turns; its log has no threads;
//! its choices come from a seed.
//!
//! Everything else is as in a server: the same tasks, the same log, the same greetings. What always holds: with one seed, and
//! the same calls in the same order, all nodes of a thread do the same.

use std::cell::Cell;
use std::convert::Infallible;

use holdfast_wal::storage::SimulatedDisk;
use holdfast_wal::{Stepper, Wal};
use rand::TryRng;

use crate::store::GROUP;
use crate::{Events, Options, Raft, RaftError, codec, start};

thread_local! {
    /// The state of the generator, while a simulation runs on this thread.
    static STATE: Cell<Option<u64>> = const { Cell::new(None) };
}

/// A simulation begins on this thread, with this seed; or ends.
pub fn seed(seed: Option<u64>) {
    STATE.set(seed);
}

/// Whether a simulation runs on this thread.
#[must_use]
pub fn is_running() -> bool {
    STATE.get().is_some()
}

/// Where openraft's chance comes from: the thread's seed in a simulation, the operating system elsewhere.
#[derive(Clone, Copy, Debug, Default)]
pub struct Chance;

impl TryRng for Chance {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        self.try_next_u64().map(|number| (number >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let Some(state) = STATE.get() else {
            return Ok(rand::random());
        };
        // A step of splitmix64, published by Steele, Lea and Flood.
        let state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        STATE.set(Some(state));
        let mut mixed = state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Ok(mixed ^ (mixed >> 31))
    }

    fn try_fill_bytes(&mut self, into: &mut [u8]) -> Result<(), Infallible> {
        for chunk in into.chunks_mut(8) {
            let bytes = self.try_next_u64()?.to_le_bytes();
            chunk.copy_from_slice(bytes.get(..chunk.len()).unwrap_or_default());
        }
        Ok(())
    }
}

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
    let (prepared, rest) = start::prepare(options, |options| {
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
    let (raft, events) = rest.into_handle(openraft, None);
    Ok(Started {
        raft,
        events,
        wal,
        stepper,
        recovered: recovered?,
    })
}
