//! The time in which a running node has no keys: its uncommitted batches were superseded, or the
//! leader has sent a snapshot. See "Reloads" in `docs/internals/invariants.md`.
//!
//! The command thread keeps checking the chain of committed batches and reading their receipts, but
//! leaves their effects to a [`Rebuild`].

use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast_engine::Keyspace;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::control::{MOVE, SLOTS};
use holdfast_engine::effects::next_piece;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::lineage::Lineage;
use holdfast_engine::repairs::Stage;
use holdfast_raft::Event;
use tokio::sync::Notify;
use tracing::{info, warn};

use super::apply::replay_failed;
use super::rebuild::{Backlog, Rebuild};
use super::{Change, Phase, Replication, ReplicationError};
use crate::platform::rare::Rare;
use crate::storage::snapshot::position::LogPosition;
use crate::storage::snapshot::reader::{LoadProgress, ReadMode};

/// A reload in progress.
#[derive(Debug)]
pub(crate) struct Reload {
    backlog: Arc<Backlog>,
    mode: ReadMode,
    /// The term in which this node was elected meanwhile.
    pub(super) elected_in: Option<u64>,
    /// The users or slots that the node knows differ from the committed ones.
    pub(crate) is_admission_stale: bool,
}

impl Reload {
    /// Looks for changes to users or slots in a committed batch. Its replay reports a malformed one.
    pub(super) fn inspect(&mut self, mut body: &[u8]) {
        let mut arguments = Vec::new();
        while !self.is_admission_stale
            && !body.is_empty()
            && let Ok((_, length)) = next_piece(body, &mut arguments)
        {
            if matches!(arguments[..], [b"ACL" | SLOTS | MOVE, ..]) {
                self.mark_admission_stale();
            }
            arguments.clear();
            body = body.get(length..).unwrap_or_default();
        }
    }

    fn mark_admission_stale(&mut self) {
        info!("users, settings or slots have changed: commands wait for the reload");
        self.is_admission_stale = true;
    }

    /// Adds the entries through `index` to those that the rebuild replays.
    pub(super) fn extend_through(&self, index: u64) {
        self.backlog.end.store(index + 1, Ordering::Release);
    }

    /// How many entries have been replayed, and their total.
    pub(crate) fn replayed(&self) -> [u64; 2] {
        let Backlog {
            first, next, end, ..
        } = &*self.backlog;
        let first = first.load(Ordering::Relaxed);
        [next, end].map(|index| index.load(Ordering::Relaxed).saturating_sub(first))
    }
}

impl Replication {
    /// The reload in progress.
    pub(crate) const fn reload(&self) -> Option<&Reload> {
        self.reload.as_ref()
    }

    /// Notified when a reload has begun.
    pub(crate) fn reload_begun(&self) -> Arc<Notify> {
        Arc::clone(&self.reload_begun)
    }

    /// Drops the effects of the open batch, and the receipts that would confirm them.
    pub(crate) fn discard_effects(&mut self) {
        self.effects.take();
        self.receipts.discard();
    }

    /// Begins a reload that undoes all uncommitted batches. `through` must be the last entry that
    /// was checked.
    pub(crate) fn roll_back(&mut self, keyspace: &mut Keyspace, through: u64) -> Change {
        warn!(
            batches = self.in_flight.len(),
            "rolling back by replay: this node's uncommitted batches were superseded"
        );
        Rare::ReloadAfterSupersededBatches.note();
        self.begin_reload(keyspace, through, ReadMode::Start);
        Change::RolledBack
    }

    /// Begins a reload from the leader's snapshot, which is now this node's newest.
    ///
    /// A former leader that was partitioned for longer than the new leader retains its log may
    /// still have uncommitted batches. Those that committed are in the snapshot, and the others are
    /// stale. Their clients must have been told that the outcome is unknown.
    pub(crate) fn begin_install(&mut self, keyspace: &mut Keyspace, snapshot: &LogPosition) {
        assert!(
            self.phase != Phase::Leading,
            "a leader must not install a snapshot"
        );
        Rare::SnapshotInstall.note();
        self.begin_reload(keyspace, snapshot.position.index, ReadMode::Transfer);
        self.resume_from(snapshot);
    }

    /// Any dropped batch that does commit is replayed from the log like another leader's.
    fn begin_reload(&mut self, keyspace: &mut Keyspace, through: u64, mode: ReadMode) {
        let mut reload = Reload {
            backlog: Arc::default(),
            mode,
            elected_in: None,
            // A new member knows no users yet.
            is_admission_stale: self.applied_index.is_none(),
        };
        if let Some(earlier) = &self.reload {
            if matches!(mode, ReadMode::Transfer) {
                Rare::InstallDuringReload.note();
            }
            earlier.backlog.is_superseded.store(true, Ordering::Release);
            reload.is_admission_stale = earlier.is_admission_stale;
        }
        let is_uncommitted = |seq| self.has_uncommitted() && seq > self.committed_seq;
        if is_uncommitted(keyspace.dirty.need_of_slots()) {
            // Other shards must not take this map for a committed one.
            keyspace.slots = None;
            reload.mark_admission_stale();
        } else if is_uncommitted(keyspace.dirty.need_of_users()) {
            reload.mark_admission_stale();
        }
        self.in_flight.clear();
        self.in_flight_bytes = 0;
        self.discard_effects();
        self.must_propose_again = false;
        self.phase = Phase::Loading;
        keyspace.discard_keys();
        self.reload = Some(reload);
        self.advance_to(through);
        self.reload_begun.notify_one();
    }

    /// The work of the reload in progress.
    pub(crate) fn begin_rebuild(
        &self,
        keyspace: &Keyspace,
        progress: Arc<LoadProgress>,
    ) -> Option<Rebuild> {
        let reload = self.reload.as_ref()?;
        let backlog = Arc::clone(&reload.backlog);
        Some(self.new_rebuild(keyspace, reload.mode, progress, backlog))
    }

    fn new_rebuild(
        &self,
        keyspace: &Keyspace,
        mode: ReadMode,
        progress: Arc<LoadProgress>,
        backlog: Arc<Backlog>,
    ) -> Rebuild {
        let mut data = keyspace.replacement();
        data.put_format_level(FormatLevel::ONE);
        Rebuild {
            raft: self.raft.clone(),
            dir: self.dir.clone(),
            volumes: self.volumes.clone(),
            owner: self.owner,
            mode,
            progress,
            backlog,
            data,
            lineage: Lineage::default(),
        }
    }

    /// On the leader, replaces the keyspace with what its followers will have: the committed log,
    /// the batches in flight and the open batch. That undoes the changes whose effects were dropped.
    /// It blocks the calling thread. No batch, phase or reply changes.
    ///
    /// # Errors
    /// The log cannot be read or replayed. The keyspace is empty then.
    pub(crate) fn rebuild_in_place(&self, keyspace: &mut Keyspace) -> Result<(), ReplicationError> {
        let backlog = Backlog {
            end: self.applied_index.map_or(0, |index| index + 1).into(),
            ..Backlog::default()
        };
        let rebuild = self.new_rebuild(keyspace, ReadMode::Start, Arc::default(), backlog.into());
        keyspace.install(keyspace.replacement());
        keyspace.discarded.clear();
        let mut rebuild = rebuild.load_snapshot().replay_log()?;
        let table = CommandTable::default();
        for entry in self.in_flight.iter().flat_map(|batch| &batch.entries) {
            rebuild.replay_own(self.term, entry.clone(), &table)?;
        }
        assert_eq!(
            rebuild.lineage.last(),
            self.tip,
            "a rebuild must end at the newest batch"
        );
        let replayed = rebuild
            .data
            .replay(&table, self.effects.body(), keyspace.now_ms());
        let index = self.applied_index.unwrap_or(0);
        replayed.map_err(|source| replay_failed(index, self.term, source))?;
        keyspace.install(rebuild.data);
        Ok(())
    }

    /// Ends the reload with a rebuild that has replayed every checked entry. Returns the event that
    /// has waited for the data.
    pub(crate) fn finish_rebuild(
        &mut self,
        keyspace: &mut Keyspace,
        rebuild: Rebuild,
    ) -> Option<Event> {
        let reload = self.reload.take().expect("only its rebuild ends a reload");
        let end = reload.backlog.end.load(Ordering::Relaxed);
        // After a gap in the replay, every later batch would be skipped as stale.
        assert_eq!(
            rebuild.lineage.last(),
            self.lineage.last(),
            "the rebuild of {end} entries must end at the last committed batch"
        );
        keyspace.changes_count += rebuild.data.keyspace().changes_count;
        keyspace.install(rebuild.data);
        if matches!(reload.mode, ReadMode::Transfer)
            && let Some(repair) = keyspace.repairs.get(&self.raft.id())
            && repair.stage == Stage::Running
        {
            Rare::InstallDuringRepair.note();
        }
        keyspace.set_now_ms(self.log_time_ms);
        self.tip = self.lineage.last();
        self.phase = Phase::Following;
        self.advance_to(end - 1);
        reload.elected_in.map(|term| Event::LeaderStarted { term })
    }

    /// Completes a reload that has just begun, on the calling thread.
    #[cfg(test)]
    pub(crate) fn reload_now(&mut self, keyspace: &mut Keyspace) -> Result<(), ReplicationError> {
        if let Some(rebuild) = self.begin_rebuild(keyspace, Arc::default()) {
            self.finish_rebuild(keyspace, rebuild.load_snapshot().replay_log()?);
        }
        Ok(())
    }
}
