//! Keeps committed entries from a leader that lacks them. A majority on old copies of its disks
//! elects such a leader, and this node may have the only copy of those entries.
//!
//! A contradiction of what the node knew at its start stops it. One of what it has learned since is
//! only refused, like any other impossible request, and stops it after its next start.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_wal::mutants::{Mutant, has};

use crate::storage::log_store::{Knowledge, LeaderProcess, LogStore};
use crate::storage::state_machine::OpenRaft;
use crate::storage::term_history::{Run, TermHistory};
use crate::types::LogId;
use crate::types::error::{Diverged, log_failed};

/// The check of each leader's requests. Clones share its state.
#[derive(Clone)]
pub(super) struct DivergenceCheck {
    raft: OpenRaft,
    store: LogStore,
    terms: TermHistory,
    at_start: Knowledge,
    has_alarmed: Arc<AtomicBool>,
}

impl DivergenceCheck {
    pub(super) fn new(raft: OpenRaft, store: LogStore, terms: TermHistory) -> Self {
        Self {
            at_start: store.knowledge(),
            raft,
            store,
            terms,
            has_alarmed: Arc::default(),
        }
    }

    /// Refuses a second leader of the last term that this node has seen led.
    pub(super) fn check_leader(&self, leader: LeaderProcess) -> io::Result<()> {
        let is_rival = |known: Option<LeaderProcess>| known.is_some_and(|it| it.rivals(leader));
        if is_rival(self.at_start.leader) {
            return Err(self.stop(leader.node));
        }
        if is_rival(self.store.leader_process()) {
            return Err(self.alarm(leader.node));
        }
        Ok(())
    }

    /// Stops this node if it was started with committed entries that the leader lacks. The leader
    /// must not be a stale one, which may lack what was committed after its term.
    pub(super) fn check_positions(
        &self,
        leader: u64,
        positions: impl Iterator<Item = LogId>,
    ) -> io::Result<()> {
        match self.is_contradicted(&self.at_start, positions) {
            true => Err(self.stop(leader)),
            false => Ok(()),
        }
    }

    /// Refuses a leader whose history does not contain this node's.
    pub(super) fn check_history(&self, leader: u64, theirs: &[Run]) -> io::Result<()> {
        if has(Mutant::HistoryUnchecked) {
            return Ok(());
        }
        let known_at_start = self.at_start.committed.map(|it| it.index);
        match self.terms.first_contradiction(theirs) {
            None => Ok(()),
            Some(index) if Some(index) <= known_at_start => Err(self.stop(leader)),
            Some(_) => Err(self.alarm(leader)),
        }
    }

    /// Raises the alarm if positions that were refused contradict a committed entry.
    pub(super) fn note_refusal(&self, leader: u64, positions: impl Iterator<Item = LogId>) {
        if self.is_contradicted(&self.store.knowledge(), positions) {
            self.alarm(leader);
        }
    }

    /// Refuses a snapshot after an alarm. Its one position may fit, whatever entries it replaces.
    pub(super) fn check_snapshot(&self, leader: u64) -> io::Result<()> {
        match self.has_alarmed.load(Ordering::Relaxed) {
            true => Err(io::Error::other(Diverged { leader })),
            false => Ok(()),
        }
    }

    fn is_contradicted(
        &self,
        known: &Knowledge,
        mut positions: impl Iterator<Item = LogId>,
    ) -> bool {
        positions.any(|it| known.excludes(it, |index| self.store.term_at(index)))
    }

    fn alarm(&self, leader: u64) -> io::Error {
        let diverged = Diverged { leader };
        if !self.has_alarmed.swap(true, Ordering::Relaxed) {
            tracing::error!(
                "ALARM: {diverged}; stop this node and copy its directory, which may have the only copy \
                 of acknowledged writes; see \"Old copies\" in docs/runbooks/lost-disk.md"
            );
        }
        io::Error::other(diverged)
    }

    fn stop(&self, leader: u64) -> io::Error {
        self.has_alarmed.store(true, Ordering::Relaxed);
        let error = log_failed("comparing it with the leader's", Diverged { leader });
        self.store.leadership.failed(error);
        // The server may be loading, and see the failure much later. Nothing may be appended meanwhile.
        let raft = self.raft.clone();
        tokio::spawn(async move { drop(raft.shutdown().await) });
        io::Error::other(Diverged { leader })
    }
}
