//! `Backup`: a backup as a `Timeline`.
//!
//! A run of `backup` may merge or expire objects meanwhile, so a reader that misses one lists the
//! backup again.

use std::cell::RefCell;
use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::SnapshotPosition;
use holdfast_wal::archive;

use super::base_object;
use super::catalog::{Catalog, Lack};
use super::chunk::{Chunk, ChunkReader};
use super::error::BackupError;
use super::generations::Superseded;
use super::manifest::{self, ROOT_NAME};
use super::store::Store;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::newer;
use crate::inputs::timeline::{Base, BaseFile, Entries, Next, Timeline, wall_clock};
use crate::inputs::volumes::Volumes;

/// An opened backup.
pub(crate) struct Backup {
    pub(super) store: Arc<dyn Store>,
    pub(super) log_id: String,
    /// What is wrong with the root object, if the log id had to come from a chunk.
    pub(super) root_damage: Option<BackupError>,
    /// See `Timeline::generation`.
    pub(crate) generation: Option<PathBuf>,
    /// See `Timeline::superseded`.
    pub(crate) superseded: Option<Superseded>,
    catalog: RefCell<Catalog>,
    /// Damage found in bases so far.
    notes: RefCell<Vec<String>>,
    wall_clock: wall_clock::Cache,
}

impl Backup {
    /// Rejects `--archive` and `--snapshot`, which apply only to other timelines.
    pub(crate) fn refuse_additions(
        location: &Path,
        archive: Option<&Path>,
        snapshots: &[PathBuf],
    ) -> Result<(), DoctorError> {
        match archive.is_some() || !snapshots.is_empty() {
            true => Err(DoctorError::WrongOption {
                option: "--archive or --snapshot",
                path: location.to_path_buf(),
                kind: "a backup",
            }),
            false => Ok(()),
        }
    }

    /// Opens one generation.
    pub(crate) fn open(store: Arc<dyn Store>) -> Result<Self, DoctorError> {
        let root = match manifest::read_root(&*store) {
            Ok(log_id) => log_id.ok_or_else(|| BackupError::Missing {
                path: store.path_of(ROOT_NAME),
            }),
            Err(error @ BackupError::Damaged { .. }) => Err(error),
            Err(error) => return Err(error.into()),
        };
        let catalog = Catalog::load(&*store)?;
        let (log_id, root_damage) = match root {
            Ok(log_id) => (log_id, None),
            Err(BackupError::Missing { .. }) if catalog.is_empty() => {
                return Err(DoctorError::NothingDone {
                    path: store.location().to_path_buf(),
                    what: format!("there is no backup here (no object named {ROOT_NAME})"),
                });
            }
            Err(error) => {
                let mut chunks = catalog.chunks.keys();
                let log_id = chunks.find_map(|chunk| chunk.log_id(&*store));
                (log_id.unwrap_or_default(), Some(error))
            }
        };
        Ok(Self {
            store,
            log_id,
            root_damage,
            generation: None,
            superseded: None,
            catalog: RefCell::new(catalog),
            notes: RefCell::default(),
            wall_clock: wall_clock::Cache::new(),
        })
    }

    fn list_again(&self) -> Result<(), BackupError> {
        *self.catalog.borrow_mut() = Catalog::load(&*self.store)?;
        Ok(())
    }

    /// A base that is gone or damaged gives `None`, so that an older one is used.
    fn if_usable<T>(&self, result: Result<T, BackupError>) -> Result<Option<T>, DoctorError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(BackupError::Missing { .. }) => Ok(None),
            Err(error @ BackupError::Damaged { .. }) => {
                self.notes.borrow_mut().push(error.to_string());
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// The name of a timeline's base in a backup.
pub(crate) fn stored(base: &Base) -> archive::Base {
    archive::Base {
        index: base.index,
        log_time_ms: base.time_ms,
    }
}

impl Timeline for Backup {
    fn location(&self) -> &Path {
        self.store.location()
    }

    fn generation(&self) -> Option<&Path> {
        self.generation.as_deref()
    }

    fn superseded(&self) -> Option<&Superseded> {
        self.superseded.as_ref()
    }

    fn log_id(&self) -> String {
        self.log_id.clone()
    }

    fn bases(&self) -> Result<Vec<Base>, DoctorError> {
        self.list_again()?;
        let catalog = self.catalog.borrow();
        let bases = catalog.bases.keys().map(|base| Base {
            index: base.index,
            time_ms: base.log_time_ms,
            location: self.store.path_of(&base_object::name_of(*base)),
        });
        Ok(bases.collect())
    }

    fn fetch(&self, base: &Base, interrupt: &Interrupt) -> Result<Option<BaseFile>, DoctorError> {
        let mut file = tempfile::NamedTempFile::with_prefix("holdfast-base-").map_err(
            DoctorError::io("create a temporary copy of", &base.location),
        )?;
        let downloaded = base_object::download(&*self.store, stored(base), &mut file, interrupt);
        if self.if_usable(downloaded)?.is_none() {
            return Ok(None);
        }
        BaseFile::temporary(file.into_temp_path()).map(Some)
    }

    fn volumes(&self) -> Result<Volumes, DoctorError> {
        Ok(Volumes::of_backup(Arc::clone(&self.store)))
    }

    fn entries(&self, first: u64) -> Result<Box<dyn Entries + '_>, DoctorError> {
        Ok(Box::new(Cursor {
            backup: self,
            next: first.max(1),
            chunk: None,
            unusable: HashSet::new(),
            has_ended: false,
        }))
    }

    fn wall_clock_cache(&self) -> &wall_clock::Cache {
        &self.wall_clock
    }

    fn position(
        &self,
        base: &Base,
        _: &Interrupt,
    ) -> Result<Option<SnapshotPosition>, DoctorError> {
        let position = base_object::position(&*self.store, stored(base));
        Ok(self.if_usable(position)?.flatten())
    }

    fn named_volumes(
        &self,
        base: &Base,
        _: &Interrupt,
    ) -> Result<Option<Vec<VolumeName>>, DoctorError> {
        self.if_usable(base_object::volumes(&*self.store, stored(base)))
    }

    fn seems_complete(
        &self,
        indexes: RangeInclusive<u64>,
        _: &Interrupt,
    ) -> Result<bool, DoctorError> {
        let reach = self
            .catalog
            .borrow()
            .reach(indexes.start().saturating_sub(1));
        Ok(reach >= *indexes.end())
    }

    fn notes(&self) -> Vec<String> {
        let of_root = self.root_damage.iter().map(BackupError::to_string);
        of_root.chain(self.notes.borrow().clone()).collect()
    }
}

struct Cursor<'b> {
    backup: &'b Backup,
    /// The index of the next entry.
    next: u64,
    chunk: Option<ChunkReader>,
    /// Chunks that were missing or damaged.
    unusable: HashSet<Chunk>,
    has_ended: bool,
}

impl Entries for Cursor<'_> {
    fn next(&mut self, interrupt: &Interrupt) -> Result<Next, DoctorError> {
        if std::mem::take(&mut self.has_ended) {
            self.backup.list_again()?;
        }
        let mut damage = None;
        loop {
            interrupt.check()?;
            let mut entries = self.chunk.iter_mut().flatten();
            if let Some(entry) = entries.find(|entry| entry.index == self.next) {
                newer::check_entry(self.backup.location(), &entry)?;
                self.next += 1;
                return Ok(Next::Entry(entry));
            }
            let Some(chunk) = self.usable_chunk() else {
                return Ok(self.after_last_entry(damage));
            };
            self.chunk = None;
            match chunk.fetch(&*self.backup.store, &self.backup.log_id) {
                Ok(reader) => self.chunk = Some(reader),
                Err(BackupError::Missing { .. }) => self.backup.list_again()?,
                Err(error @ BackupError::Damaged { .. }) => damage = Some(error.to_string()),
                Err(error) => return Err(error.into()),
            }
            if self.chunk.is_none() {
                self.unusable.insert(chunk);
            }
        }
    }
}

impl Cursor<'_> {
    fn usable_chunk(&self) -> Option<Chunk> {
        let catalog = self.backup.catalog.borrow();
        let chunks = catalog.chunks_with(self.next);
        let usable = chunks.filter(|chunk| !self.unusable.contains(chunk));
        usable.max_by_key(|chunk| chunk.last)
    }

    /// The step when no chunk has the next entry.
    fn after_last_entry(&mut self, damage: Option<String>) -> Next {
        let (catalog, next) = (self.backup.catalog.borrow(), self.next);
        let is_here = |lack: &Lack| matches!(*lack, Lack::Entries { first, last } if (first..=last).contains(&next));
        let lack = catalog.lacks().into_iter().find(is_here);
        let damage = damage.or(lack.map(|lack| format!("the backup has lost {lack}")));
        let last_base = catalog.bases.keys().next_back();
        let after_base = last_base.filter(|base| base.index >= next);
        let after_base = after_base.map(|base| base.index.saturating_add(1));
        if let Some(resumes_at) = catalog.next_chunk_start(next).or(after_base) {
            self.next = resumes_at;
            return Next::Gap { resumes_at, damage };
        }
        self.has_ended = true;
        self.unusable.clear();
        damage.map_or(Next::End, Next::Damaged)
    }
}
