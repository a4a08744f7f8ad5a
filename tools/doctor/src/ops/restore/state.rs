//! `State`: a keyspace while it is rebuilt, starting from a base or from nothing.

use holdfast_engine::batch::BatchId;
use holdfast_engine::effects::Effects;
use holdfast_engine::hashing::HashSeed;
use holdfast_engine::imports;
use holdfast_engine::keyspace::{DatabaseIndex, STAGING};
use holdfast_engine::lineage::Lineage;
use holdfast_engine::replay::ReplayError;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::moves::Step;
use holdfast_engine::source::{self, Source};

use super::report::Restored;
use super::scope::Scope;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::output_file::private_folder;
use crate::base::progress::Interrupt;
use crate::inputs::aof::build::{Build, Built};
use crate::inputs::log::snapshot_position::position_in;
use crate::inputs::rdb::{self, Method, RepairPaths};
use crate::inputs::timeline::BaseFile;
use crate::inputs::timeline::batches::{follow_slots, for_each_change, move_step};
use crate::model::ImageError;

/// A state while it is built.
pub(super) struct State {
    build: Build,
    pub(super) scope: Scope,
    pub(super) lineage: Lineage,
    /// The last entry that it contains.
    pub(super) index: u64,
    /// The last index between two batches, and the last valid batch there. Unlike `lineage`, it
    /// does not include the batch that ended a replay.
    pub(super) boundary: (u64, BatchId),
    /// Whether it lies inside the initial import or a full sync of a cluster.
    is_loading: bool,
    /// Whether it lies inside an import into a running group, or after an interrupted one.
    is_importing: bool,
    /// Whether the staging database holds the keys of an unfinished slot move.
    is_staging: bool,
    /// The state of cluster mode.
    pub(super) slots: Option<SlotMap>,
}

impl State {
    pub(super) fn empty(scope: &Scope, bound: MemoryBound, interrupt: &Interrupt) -> Self {
        Self {
            build: Build::new(bound, interrupt),
            scope: scope.clone(),
            lineage: Lineage::from(BatchId::default()),
            index: 0,
            boundary: (0, BatchId::default()),
            is_loading: false,
            is_importing: false,
            is_staging: false,
            slots: None,
        }
    }

    /// Loads the keys of a snapshot that are in `scope`.
    ///
    /// # Errors
    /// The inner error describes the damage. The outer one is an interrupt or the memory limit.
    pub(super) fn load(
        base: &BaseFile,
        scope: &Scope,
        bound: MemoryBound,
        interrupt: &Interrupt,
    ) -> Result<Result<Self, String>, DoctorError> {
        let Some(place) = position_in(&base.file) else {
            return Ok(Err("its beginning is damaged".to_owned()));
        };
        let mut build = Build::with_seed(HashSeed(place.seed), bound, interrupt);
        let mut scope = scope.clone();
        match load_into(&mut build, &mut scope, base, interrupt) {
            Ok((source, is_importing, slots)) => Ok(Ok(Self {
                build,
                scope,
                lineage: Lineage::from(place.batch),
                index: place.index,
                boundary: (place.index, place.batch),
                is_loading: source.is_partial(),
                is_importing,
                is_staging: slots.as_ref().is_some_and(SlotMap::is_staging),
                slots,
            })),
            Err(ImageError::Format(error)) => Ok(Err(error.to_string())),
            Err(ImageError::Doctor(
                error @ (DoctorError::Interrupted | DoctorError::MemoryExceeded { .. }),
            )) => Err(error),
            Err(ImageError::Doctor(error)) => Ok(Err(error.with_causes())),
        }
    }

    /// Loads a damaged snapshot if its checksum allows a lossless correction.
    pub(super) fn load_corrected(
        base: &BaseFile,
        bound: MemoryBound,
        interrupt: &Interrupt,
    ) -> Result<Option<Self>, DoctorError> {
        let would_be = rdb::repair(base.path(), &RepairPaths::default(), interrupt);
        if !matches!(would_be, Ok(report) if report.method == Method::Undone) {
            return Ok(None);
        }
        let folder = private_folder().tempdir();
        let folder = folder.map_err(DoctorError::io("make", "a folder".as_ref()))?;
        let whole = folder.path().join("whole.rdb");
        let paths = RepairPaths {
            output: Some(whole.clone()),
            ..RepairPaths::default()
        };
        rdb::repair(base.path(), &paths, interrupt)?;
        match BaseFile::open(&whole)? {
            Some(whole) => Ok(Self::load(&whole, &Scope::default(), bound, interrupt)?.ok()),
            None => Ok(None),
        }
    }

    /// Whether it has only a part of an import or of a full sync.
    pub(super) const fn is_partial(&self) -> bool {
        self.is_loading || self.is_importing
    }

    /// Executes the effects of a batch that are in scope. Returns how many those were.
    pub(super) fn execute(&mut self, body: &[u8], time_ms: i64) -> Result<u64, DoctorError> {
        if let Some(source) = source::last_in(body) {
            self.is_loading = source.is_partial();
        }
        if let Some(stage) = imports::last_in(body) {
            self.is_importing = stage.is_partial();
        }
        if let Some(step) = follow_slots(body, &mut self.slots) {
            self.is_staging = step == Step::Expect;
        }
        let effects = self.scope.select(body)?;
        Ok(self.build.execute_batch(&effects, time_ms)? as u64)
    }

    /// Like `execute`, but keeps the keys of slots that the batch gives away.
    pub(super) fn execute_keeping_slots(
        &mut self,
        body: &[u8],
        time_ms: i64,
    ) -> Result<u64, DoctorError> {
        let mut kept = Effects::default();
        let Ok(is_intact) = for_each_change(body, &mut |database, words| {
            if !matches!(move_step(words), Some((Step::Give, _))) {
                kept.push(DatabaseIndex(database), words);
            }
            Ok::<(), !>(())
        });
        match is_intact {
            true => self.execute(&kept.take(), time_ms),
            false => Err(DoctorError::Diverged(ReplayError::Malformed { at: 0 })),
        }
    }

    /// Ends the replay.
    pub(super) fn finish(mut self, restored: &mut Restored) -> Result<Built, DoctorError> {
        if !self.scope.is_everything() {
            let note = "only the selected keys, and those that they depend on, were replayed; the digest covers only these keys";
            restored.notes.push(note.to_owned());
        }
        if self.is_staging {
            let mut effects = Effects::default();
            effects.push(STAGING, &[b"FLUSHDB"]);
            self.build.execute_batch(&effects.take(), 0)?;
            let note = "the keys of an unfinished slot move to this shard were omitted";
            restored.notes.push(note.to_owned());
        }
        self.build.finish()
    }
}

/// Returns the source of the snapshot, whether it has a part of an import, and its state of cluster mode.
fn load_into(
    build: &mut Build,
    scope: &mut Scope,
    base: &BaseFile,
    interrupt: &Interrupt,
) -> Result<(Source, bool, Option<SlotMap>), ImageError> {
    let fields = super::base::load(build, scope, base, interrupt)?;
    let source = fields.text("hf-source").map(str::as_bytes);
    let map = fields
        .text("hf-slots")
        .and_then(|text| SlotMap::parse(text.as_bytes()));
    let source = source.and_then(Source::parse).unwrap_or_default();
    Ok((source, fields.text(imports::FIELD).is_some(), map))
}
