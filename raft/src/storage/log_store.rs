//! openraft's log store, implemented on `holdfast-wal`.
//!
//! Entries, votes, truncations and purges go into one ordered stream of records. An append is
//! readable when it returns, and durable when its callback runs. A vote is durable when
//! [`RaftLogStorage::save_vote`] returns.
//!
//! Entries are pinned in memory until the state machine has read them. Otherwise the parts of a
//! large batch would be read back from disk, once for it and once for each follower. If the state
//! machine falls behind, the next commit releases them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use holdfast_wal::mutants::{Mutant, has};
use holdfast_wal::{EntryKind, GroupId, LogPosition, Synced, Wal};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, entry::RaftEntry as _};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::state::leadership::Leadership;
use crate::types::codec::{self, LogStateRecord};
use crate::types::error::log_failed;
use crate::types::{EntryPayload, LeaderId, LogEntry, LogId, TypeConfig, Vote};
use crate::{Membership, Node, RaftError};

mod catch_up;
mod early_append;
mod knowledge;
mod reader;
mod stubs;
mod truncation;

pub(crate) use catch_up::Retention;
use early_append::EarlyAppends;
pub(crate) use knowledge::{Knowledge, LeaderProcess};
use stubs::Stubs;

/// This crate's Raft group in the log. Other ids are reserved for shards.
pub(crate) const GROUP: GroupId = GroupId(0);

/// The most payload bytes that one read of the log's files returns.
const READ_BYTES_MAX: usize = 1 << 20;

/// The log store, which also serves as its own reader. Clones share everything but `read_end`.
#[derive(Clone)]
pub(crate) struct LogStore {
    wal: Wal,
    pub(crate) leadership: Arc<Leadership>,
    state: Arc<Mutex<State>>,
    pub(crate) retention: Retention,
    /// One past the last index that this reader read from disk.
    read_end: Option<u64>,
}

/// How many membership positions the state record keeps. Two are needed, because the latest may be
/// uncommitted. The rest allow for positions that a truncation removed.
const MEMBERSHIPS_COUNT_MAX: usize = 8;

struct State {
    record: LogStateRecord,
    purged: Option<LogId>,
    /// The first index in the log. It follows the last purged entry, unless the first append
    /// started at another index.
    first: u64,
    /// The last entry that openraft has appended.
    last: Option<LogId>,
    early_appends: EarlyAppends,
    stubs: Stubs,
    reading: Reading,
    /// While appends wait for the disk: their last index, and since when no sync has ended.
    unsynced: Option<(u64, Instant)>,
    /// When the commit index last moved.
    committed_at: Option<Instant>,
    /// One past the commit index, once it is known.
    committed_end: Option<u64>,
    leader: Option<LeaderProcess>,
}

/// The purpose of a multi-entry read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reading {
    /// openraft has not started: return all entries.
    Entries,
    /// openraft is starting, and scans the log backwards for the latest memberships. Return only
    /// those: reading every entry would nearly double the startup time for a long log.
    Memberships,
    /// openraft is running. Return [`Stubs`] for the state machine, and otherwise all entries.
    Stubs,
}

impl LogStore {
    /// Wraps an opened log.
    ///
    /// # Errors
    /// The stored vote cannot be decoded.
    pub(crate) fn new(wal: Wal, leadership: Arc<Leadership>) -> Result<Self, RaftError> {
        let bounds = wal.bounds(GROUP);
        let record = match bounds.state {
            Some(bytes) => codec::decode_state(&bytes)?,
            None => LogStateRecord::default(),
        };
        let purged = bounds.purged.map(log_id_of);
        let last = bounds.last.map(log_id_of).or(purged);
        let state = State {
            record,
            purged,
            first: after(purged),
            last,
            early_appends: EarlyAppends::default(),
            stubs: Stubs::default(),
            reading: Reading::Entries,
            unsynced: None,
            committed_at: None,
            committed_end: None,
            leader: (bounds.committed_hint).and_then(|it| Knowledge::decode(it).leader),
        };
        Ok(Self {
            wal,
            leadership,
            state: Arc::new(Mutex::new(state)),
            retention: Retention::default(),
            read_end: None,
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The last entry, and the last purged one.
    pub(crate) fn ends(&self) -> (Option<LogId>, Option<LogId>) {
        let state = self.lock();
        (state.last, state.purged)
    }

    /// One past the last index, including early appends that openraft has not seen yet.
    pub(crate) fn end(&self) -> u64 {
        self.lock().end()
    }

    /// The term of the stored vote, or 0 if there is none.
    pub(crate) fn current_term(&self) -> u64 {
        let vote = self.lock().record.vote;
        vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// How long appends have waited for the disk without any progress.
    pub(crate) fn stalled_for(&self) -> Duration {
        let unsynced = self.lock().unsynced;
        unsynced.map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }

    /// True if nothing was ever stored.
    pub(crate) fn is_uninitialized(&self) -> bool {
        let state = self.lock();
        state.record.vote.is_none() && state.last.is_none()
    }

    /// Reads a prefix of `start..end`: up to `bytes_max`, but at least one entry if there is one.
    pub(crate) fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<LogEntry>> {
        if start >= end {
            return Ok(Vec::new());
        }
        let stored = self
            .wal
            .read(GROUP, start..end, bytes_max)
            .map_err(io::Error::other)?;
        stored.into_iter().map(entry_of).collect()
    }

    /// Makes `node_id` the only member, regardless of the stored membership. Every entry in this
    /// log will be committed, and entries that only other nodes have are lost. Returns once the
    /// change is durable.
    ///
    /// # Errors
    /// The log cannot be written.
    pub(crate) fn force_alone(&self, node_id: u64, node: Node) -> Result<(), RaftError> {
        let membership = Membership {
            voters: vec![BTreeSet::from([node_id])],
            nodes: BTreeMap::from([(node_id, node)]),
        };
        let failed = |error| log_failed("forcing a new cluster", error);
        let (record, entry) = {
            let mut state = self.lock();
            let voted = state.record.vote.map_or(0, |vote| vote.leader_id.term);
            let term = state
                .last
                .map_or(0, |last| last.leader_id.term)
                .max(voted)
                .saturating_add(1);
            let log_id = LogId::new(term.into(), after(state.last));
            let leader_id = LeaderId {
                term,
                voted_for: node_id,
            };
            state.record.vote = Some(Vote {
                leader_id,
                committed: false,
            });
            let payload = EntryPayload::Membership(codec::members_of(&membership)?);
            state.last = Some(log_id);
            (state.list_membership(log_id), LogEntry { log_id, payload })
        };
        let (synced, is_synced) = std::sync::mpsc::channel();
        let record_of_entry = record_of(&entry).map_err(failed)?;
        let saved = self.wal.save_state(GROUP, record, Box::new(|| {}));
        saved.map_err(|error| failed(io::Error::other(error)))?;
        // The receiver waits below, unless the log failed.
        let on_synced = Box::new(move || {
            synced.send(()).ok();
        });
        let appended = self.wal.append(GROUP, vec![record_of_entry], on_synced);
        appended.map_err(|error| failed(io::Error::other(error)))?;
        #[cfg(feature = "simulation")]
        crate::types::runtime::seeded::sync_starting_log();
        is_synced
            .recv()
            .map_err(|_| failed(io::Error::other("the log failed before the sync")))
    }

    /// Switches to [`Reading::Memberships`] while openraft starts.
    pub(crate) fn start_building(&self) {
        self.lock().reading = Reading::Memberships;
    }

    /// Switches to [`Reading::Stubs`].
    pub(crate) fn end_building(&self) {
        self.lock().reading = Reading::Stubs;
    }

    /// The memberships in the range, without the entries between them.
    fn read_memberships(&self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        let listed = self.lock().record.memberships.clone();
        let mut found = Vec::new();
        for position in listed
            .into_iter()
            .filter(|position| (start..end).contains(&position.index))
        {
            let entries = self.read(position.index, position.index.saturating_add(1), 1)?;
            let is_listed = |entry: &LogEntry| {
                entry.log_id == position && matches!(entry.payload, EntryPayload::Membership(_))
            };
            found.extend(entries.into_iter().filter(is_listed));
        }
        Ok(found)
    }

    /// All entries that the log has in the range.
    fn read_all(&self, start: u64, end: u64) -> io::Result<Vec<LogEntry>> {
        let mut entries = self.read(start, end, READ_BYTES_MAX)?;
        while let Some(last) = entries.last() {
            let more = self.read(last.log_id.index.saturating_add(1), end, READ_BYTES_MAX)?;
            if more.is_empty() {
                break;
            }
            entries.extend(more);
        }
        Ok(entries)
    }

    /// The range's bounds, clamped to the log.
    fn bounds_of(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let (first, end) = {
            let state = self.lock();
            (state.first, after(state.last))
        };
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before.saturating_add(1),
            Bound::Unbounded => first,
        };
        let range_end = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => end,
        };
        (start.max(first), range_end.min(end))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let (last_log_id, last_purged_log_id) = self.ends();
        Ok(LogState {
            last_purged_log_id,
            last_log_id,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        assert_vote_advances(self.lock().record.vote, vote);
        self.leadership.voted(vote);
        self.lock().early_appends.ensure_none_pending("vote")?;
        if has(Mutant::VoteNotPersisted) {
            self.lock().record.vote = Some(*vote);
            return Ok(());
        }
        let memberships = self.lock().record.memberships.clone();
        let state = codec::encode_state(&LogStateRecord {
            vote: Some(*vote),
            memberships,
        });
        let (synced, is_synced) = oneshot::channel();
        // The receiver is gone only if this future was dropped.
        let on_synced = Box::new(move || {
            synced.send(()).ok();
        });
        self.wal
            .save_state(GROUP, state, on_synced)
            .map_err(io::Error::other)?;
        is_synced
            .await
            .map_err(|_| io::Error::other("the log failed before the vote was synced"))?;
        self.lock().record.vote = Some(*vote);
        Ok(())
    }

    // Only a hint: for tools, recovery and `Knowledge`. A sole voter commits its whole log, and other nodes
    // learn the commit index from the leader.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(committed) = committed {
            self.hint_committed(committed);
            let earlier_end = {
                let mut state = self.lock();
                state.committed_at = Some(Instant::now());
                state.committed_end.replace(after(Some(committed)))
            };
            if let Some(end) = earlier_end {
                self.wal.pin_from(GROUP, end);
            }
        }
        Ok(())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = Vec::new();
        let mut new_record = None;
        let mut last_proposal = None;
        let last_index;
        {
            let mut state = self.lock();
            let leader = state.record.vote.map(|vote| vote.leader_id.voted_for);
            for mut entry in entries {
                let index = entry.log_id.index;
                if state.last.is_none() {
                    state.first = index;
                } else {
                    let due = after(state.last);
                    assert!(index == due, "appending entry {index}, expected {due}");
                }
                state.last = Some(entry.log_id);
                if leader == Some(self.leadership.node_id) {
                    state.stubs.push(&entry);
                }
                if state.early_appends.take_matching(&entry) {
                    continue;
                }
                self.complete(&mut entry, state.record.vote.as_ref());
                match &entry.payload {
                    EntryPayload::Membership(_) => {
                        new_record = Some(state.list_membership(entry.log_id));
                    }
                    EntryPayload::Normal(payload) => last_proposal = Some(payload.0.clone()),
                    EntryPayload::Blank { .. } => {}
                }
                records.push(record_of(&entry)?);
            }
            last_index = state.last.map_or(0, |last| last.index);
            if records.is_empty() {
                let synced = state.early_appends.wait_for_sync(last_index, callback);
                drop(state);
                if let Some(callback) = synced {
                    callback.io_completed(Ok(()));
                }
                return Ok(());
            }
            let since = state.unsynced.map_or_else(Instant::now, |(_, since)| since);
            state.unsynced = Some((last_index, since));
        }
        let is_decided = new_record.is_none() && self.leadership.commits_alone();
        let decided = last_proposal.filter(|_| is_decided);
        if let Some(record) = new_record {
            // Written before the entry and in the same stream, so a crash cannot leave an unlisted
            // membership.
            self.wal
                .save_state(GROUP, record, Box::new(|| {}))
                .map_err(io::Error::other)?;
        }
        let on_synced = self.on_synced(last_index, decided, Some(callback));
        self.wal
            .append(GROUP, records, on_synced)
            .map_err(io::Error::other)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        self.lock()
            .early_appends
            .ensure_none_pending("truncate the log")?;
        self.truncate_suffix(last)
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        self.purge_through(upto)
    }
}

impl State {
    /// Lists a membership that is about to be appended; returns the state record to save before it.
    fn list_membership(&mut self, position: LogId) -> Bytes {
        let listed = &mut self.record.memberships;
        listed.push(position);
        let surplus = listed.len().saturating_sub(MEMBERSHIPS_COUNT_MAX);
        listed.drain(..surplus);
        codec::encode_state(&self.record)
    }
}

impl LogStore {
    /// Builds the callback that runs once everything up to `last_index` is durable.
    ///
    /// The log runs only the last callback of a group commit, which stands for the earlier ones. If
    /// the log fails it runs none, and `Leadership::failed` notifies the server.
    fn on_synced(
        &self,
        last_index: u64,
        decided: Option<Bytes>,
        callback: Option<IOFlushed<TypeConfig>>,
    ) -> Synced {
        // Do not capture the log itself: it cannot be closed from inside a callback.
        let (state, leadership) = (Arc::clone(&self.state), Arc::clone(&self.leadership));
        Box::new(move || {
            if let Some(payload) = decided {
                leadership.decided(payload);
            }
            let earlier = {
                let mut state = lock(&state);
                let left = state.unsynced.filter(|(last, _)| *last > last_index);
                state.unsynced = left.map(|(last, _)| (last, Instant::now()));
                state.early_appends.synced(last_index)
            };
            for callback in earlier.into_iter().chain(callback) {
                callback.io_completed(Ok(()));
            }
        })
    }

    /// Fills in a blank entry's leader, which openraft does not know. Also reports a membership,
    /// which takes effect as soon as it is in the log.
    fn complete(&self, entry: &mut LogEntry, vote: Option<&Vote>) {
        let term = entry.log_id.leader_id.term;
        match &mut entry.payload {
            EntryPayload::Blank { leader } if *leader == 0 => {
                // Only the leader itself appends an unnamed blank entry, so the stored vote names
                // it.
                *leader = vote
                    .filter(|vote| vote.leader_id.term == term)
                    .map_or(0, |vote| vote.leader_id.voted_for);
            }
            EntryPayload::Membership(members) => self.leadership.members_changed(members),
            EntryPayload::Blank { .. } | EntryPayload::Normal(_) => {}
        }
    }
}

/// A node that went back to an earlier term, or voted twice in one, could help elect two leaders.
/// openraft rejects such requests from peers before it saves anything.
fn assert_vote_advances(stored: Option<Vote>, vote: &Vote) {
    let Some(stored) = stored else { return };
    assert!(
        vote.leader_id.term >= stored.leader_id.term,
        "vote {vote} has an earlier term than the stored vote {stored}"
    );
    // A committed vote only follows the term's winner, which may be another candidate.
    if vote.leader_id.term == stored.leader_id.term && !vote.committed {
        assert!(
            vote.leader_id.voted_for == stored.leader_id.voted_for,
            "vote {vote} is a second vote in the term of {stored}"
        );
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn after(log_id: Option<LogId>) -> u64 {
    log_id.map_or(0, |log_id| log_id.index.saturating_add(1))
}

fn log_id_of(position: LogPosition) -> LogId {
    LogId::new(position.term.into(), position.index)
}

fn record_of(entry: &LogEntry) -> io::Result<holdfast_wal::Entry> {
    let (kind, payload) = codec::encode_payload(&entry.payload).map_err(io::Error::other)?;
    Ok(holdfast_wal::Entry {
        index: entry.log_id.index,
        term: entry.log_id.leader_id.term,
        kind: EntryKind(kind),
        payload,
    })
}

fn entry_of(record: holdfast_wal::Entry) -> io::Result<LogEntry> {
    let payload = codec::decode_payload(record.kind.0, record.payload).map_err(io::Error::other)?;
    Ok(LogEntry::new(
        LogId::new(record.term.into(), record.index),
        payload,
    ))
}

#[cfg(test)]
pub(crate) mod tests;
