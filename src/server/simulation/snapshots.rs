//! How a simulated node loads, installs and takes snapshots.

use std::path::Path;
use std::sync::Arc;

use holdfast_raft::SnapshotPosition;

use super::Node;
use crate::shard::snapshots::simulated::{Saving, record_published};
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::reader::{self, LoadProgress};

/// The position of the newest snapshot in a data directory.
///
/// # Errors
/// The directory or the snapshot cannot be read.
pub fn newest_snapshot(dir: &Path) -> Result<Option<SnapshotPosition>, String> {
    let found = files::list(dir).map_err(|error| error.to_string())?;
    let Some(generation) = found.first() else {
        return Ok(None);
    };
    let snapshot = files::position_of(generation).map_err(|error| error.to_string())?;
    Ok(Some(snapshot.position))
}

impl Node {
    pub(super) fn load(&mut self, path: &Path, generation: Generation) -> Result<(), String> {
        let (encodings, empty) = (self.keyspace.encodings, self.keyspace.replacement());
        let progress = Arc::new(LoadProgress::default());
        let owner = self.replication.owner();
        let loaded = reader::load(
            path,
            reader::ReadMode::Start,
            &encodings,
            owner,
            &progress,
            empty,
        );
        let (replacement, snapshot) = loaded.map_err(|error| error.to_string())?;
        if snapshot.position.index != generation.index {
            return Err(format!(
                "the position of {} contradicts its name",
                path.display()
            ));
        }
        self.keyspace.install(replacement);
        self.replication.resume_from(&snapshot);
        self.keyspace.set_now_ms(snapshot.log_time_ms);
        self.snapshots.loaded(generation, snapshot.log_id);
        Ok(())
    }

    pub(super) fn install(
        &mut self,
        position: &SnapshotPosition,
        path: &Path,
    ) -> Result<(), String> {
        self.abort_save();
        self.replication.begin_install();
        self.keyspace.reset();
        let index = position.index;
        let named = files::adopt(&self.dir, path, index).map_err(|error| error.to_string())?;
        self.load(&named.path.clone(), named)?;
        self.replication.end_install();
        Ok(())
    }

    /// Requests a snapshot.
    pub fn request_save(&mut self) {
        self.is_save_requested = self.saving.is_none();
    }

    /// The indexes of the snapshots published since the last call.
    pub fn take_published(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.published)
    }

    pub(super) fn begin_save_if_due(&mut self) {
        if !self.is_save_requested || !self.replication.is_at_boundary() {
            return;
        }
        self.is_save_requested = false;
        let required_seq = self.replication.executed_seq(&self.keyspace);
        let term = self.replication.term();
        self.saving = Some(Saving::begin(
            &self.dir,
            &mut self.keyspace,
            required_seq,
            term,
        ));
        self.fix_snapshot_position();
    }

    /// Fixes the position of the snapshot in progress once its last batch has committed. Must be
    /// called after each event.
    pub(super) fn fix_snapshot_position(&mut self) {
        let Some(saving) = &mut self.saving else {
            return;
        };
        if saving.position.is_some() {
            return;
        }
        if self.replication.term() != saving.term {
            return self.abort_save();
        }
        if self.replication.is_applied_through(saving.required_seq) {
            saving.position = self
                .replication
                .log_position(self.keyspace.encodings.seed.0);
            if saving.position.is_none() {
                self.abort_save();
            }
        }
    }

    pub(super) fn abort_save(&mut self) {
        self.keyspace.end_capture();
        self.saving = None;
    }

    /// Advances the snapshot in progress.
    pub(super) fn step_save(&mut self) -> Result<(), String> {
        let Some(saving) = &mut self.saving else {
            return Ok(());
        };
        saving.step(&mut self.keyspace);
        if !saving.is_complete() {
            return Ok(());
        }
        let Some(saving) = self.saving.take() else {
            return Ok(());
        };
        let generation = saving.write(&self.keyspace)?;
        let index = generation.index;
        let purge_through = record_published(&mut self.snapshots, &self.dir, generation)?;
        self.replication.raft().snapshot_taken(index, purge_through);
        self.published.push(index);
        Ok(())
    }
}
