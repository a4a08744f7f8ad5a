//! `Copier`: uploads the entries that a backup lacks.
//!
//! It walks from the backup's oldest state to the end of the source, and skips what is stored. So
//! the same walk appends new entries and replaces lost ones. Where the source has a gap, it goes on
//! from the next base.

use super::destination::{self, Destination};
use super::{BackupOptions, BackupReport, agreement, volumes};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::backup::base_object;
use crate::inputs::backup::chunk::ChunkWriter;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::Tip;
use crate::inputs::backup::reader::stored;
use crate::inputs::timeline::{Base, Entries, Next, Timeline};

/// How far to copy.
#[derive(Clone, Copy)]
pub(super) struct Goal {
    newest_base: u64,
    last_index: u64,
}

impl Goal {
    /// What is known to be committed, without waiting.
    pub(super) const READY: Self = Self {
        newest_base: 0,
        last_index: u64::MAX,
    };

    /// Every write that the node has logged so far.
    pub(super) fn all(source: &dyn Timeline, interrupt: &Interrupt) -> Result<Self, DoctorError> {
        Ok(Self {
            newest_base: source.bases()?.last().map_or(0, |base| base.index),
            last_index: source.horizon(interrupt)?,
        })
    }
}

/// Why no more entries were copied.
enum Stop {
    Limit,
    End,
    /// The source has no entries until this index.
    Gap {
        resumes_at: u64,
    },
}

pub(super) struct Copier<'s> {
    source: &'s dyn Timeline,
    options: &'s BackupOptions,
    /// The walk has come to this index.
    at: u64,
    /// A gap after `at` that no base has bridged yet.
    gap_until: Option<u64>,
    /// At the entry after `at`.
    cursor: Option<Box<dyn Entries + 's>>,
    /// The source has agreed with the backup since the cursor was opened or met a gap.
    is_confirmed: bool,
    /// Damage in the source has stopped the walk at this index.
    damaged_at: Option<u64>,
}

impl<'s> Copier<'s> {
    pub(super) fn new(
        source: &'s dyn Timeline,
        options: &'s BackupOptions,
        destination: &Destination<'_>,
    ) -> Result<Self, DoctorError> {
        let start = match destination.manifest().start() {
            Some(start) => start,
            None => {
                let cutoff_ms = now_ms().saturating_sub(destination.keep_ms());
                let bases = source.bases()?;
                let old = bases.iter().rfind(|base| base.time_ms <= cutoff_ms);
                old.map_or(0, |base| base.index)
            }
        };
        Ok(Self {
            source,
            options,
            at: start.saturating_sub(1),
            gap_until: (start > 0).then_some(start),
            cursor: None,
            is_confirmed: false,
            damaged_at: None,
        })
    }

    pub(super) fn copy(
        &mut self,
        destination: &mut Destination<'_>,
        goal: Goal,
        report: &mut BackupReport,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        loop {
            if let Some(resumes_at) = self.gap_until {
                self.bridge(resumes_at, destination, report, interrupt)?;
            }
            let catalog = destination.catalog();
            self.move_to(catalog.reach(self.at));
            let next_stored = catalog.next_chunk_start(self.at).unwrap_or(u64::MAX);
            let limit = goal.last_index.min(next_stored - 1);
            let stop = match self.at < limit {
                true => self.copy_chunk(limit, destination, report, interrupt)?,
                false => Stop::End,
            };
            self.gap_until = match stop {
                Stop::Limit => None,
                Stop::Gap { resumes_at } => Some(resumes_at),
                // After a snapshot install, the log may have no entry yet.
                Stop::End if goal.newest_base > self.at => Some(goal.newest_base + 1),
                Stop::End => return Ok(()),
            };
        }
    }

    /// Whether damage keeps it from reaching the end of the source.
    pub(super) fn is_blocked(&self) -> bool {
        self.damaged_at == Some(self.at)
    }

    fn move_to(&mut self, index: u64) {
        if index != self.at {
            (self.at, self.cursor) = (index, None);
        }
    }

    /// Uploads at most one chunk, up to the entry `limit`.
    fn copy_chunk(
        &mut self,
        limit: u64,
        destination: &mut Destination<'_>,
        report: &mut BackupReport,
        interrupt: &Interrupt,
    ) -> Result<Stop, BackupError> {
        let is_new = self.cursor.is_none();
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            none => none.insert(self.source.entries(self.at + 1)?),
        };
        let failed = || destination::compression_error(&*destination.store);
        let mut writer = ChunkWriter::new(&destination.log_id).map_err(failed())?;
        let mut last = None;
        let stop = loop {
            match cursor.next(interrupt)? {
                Next::Entry(entry) => {
                    writer.push(&entry).map_err(|error| failed()(error))?;
                    let is_full =
                        entry.index >= limit || writer.bytes() >= self.options.chunk_bytes;
                    last = Some(entry);
                    if is_full {
                        break Stop::Limit;
                    }
                }
                Next::Gap { resumes_at, damage } => {
                    damage.inspect(|what| report.note_damage(what));
                    break Stop::Gap { resumes_at };
                }
                Next::Damaged(what) => {
                    report.note_damage(&what);
                    self.damaged_at = Some(last.as_ref().map_or(self.at, |entry| entry.index));
                    break Stop::End;
                }
                Next::End => break Stop::End,
            }
        };
        let continues = !is_new && !matches!(stop, Stop::Gap { .. });
        if cursor.take_chain_break() && continues {
            // The entries may come from two copies of the log, so they are read again.
            self.cursor = None;
            return Ok(Stop::Limit);
        }
        self.is_confirmed &= continues;
        if let Some(last) = last {
            if !self.is_confirmed {
                agreement::confirm(self.source, destination, interrupt)?;
                self.is_confirmed = true;
            }
            destination.announce(Tip::of(&last))?;
            let (chunk, bytes) =
                destination::put_chunk(&*destination.store, &destination.log_id, writer)?;
            destination.update(|catalog| catalog.chunks.extend([(chunk, bytes)]));
            report.count_chunk(chunk, bytes);
            self.at = chunk.last;
        }
        Ok(stop)
    }

    /// Moves to the first base after a gap, and uploads it unless the backup has it.
    fn bridge(
        &mut self,
        resumes_at: u64,
        destination: &mut Destination<'_>,
        report: &mut BackupReport,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        let at = self.at;
        let mut indexes = destination.catalog().bases.keys().map(|base| base.index);
        let of_backup = indexes.find(|index| *index > at);
        let is_useful = |base: &Base| {
            base.index > at
                && base.index + 1 >= resumes_at
                && of_backup.is_none_or(|index| base.index < index)
        };
        let mut uploaded = None;
        for base in self.source.bases()?.into_iter().filter(is_useful) {
            let is_first = destination.catalog().is_empty();
            match self.upload_base(&base, destination, report, interrupt) {
                Ok(bytes) => report.count_base(bytes),
                Err(error @ BackupError::Damaged { .. }) => {
                    report.note_damage(&error.to_string());
                    continue;
                }
                Err(error) => return Err(error),
            }
            if !is_first && of_backup.is_none() {
                report.note_gap(at, base.index);
            }
            uploaded = Some(base.index);
            break;
        }
        self.at = uploaded.or(of_backup).ok_or_else(|| DoctorError::NothingDone {
            path: self.source.location().to_path_buf(),
            what: format!(
                "the node no longer has log entry {}, and there is no intact snapshot to continue from; run BGSAVE on the node",
                at + 1
            ),
        })?;
        (self.gap_until, self.cursor) = (None, None);
        Ok(())
    }

    /// Nothing else leads past the gap, so it also takes a base that lacks a volume. The manifest then shows the loss.
    fn upload_base(
        &self,
        base: &Base,
        destination: &mut Destination<'_>,
        report: &mut BackupReport,
        interrupt: &Interrupt,
    ) -> Result<u64, BackupError> {
        let file = self.source.fetch(base, interrupt)?;
        let file = file.ok_or_else(|| BackupError::Missing {
            path: base.location.clone(),
        })?;
        agreement::confirm(self.source, destination, interrupt)?;
        destination.announce(Tip {
            index: base.index,
            term: base_object::term_of(&file)?,
            checksum: None,
        })?;
        let names = base_object::volumes_of(&file)?;
        let copied = volumes::upload(
            &*destination.store,
            &self.source.volumes()?,
            &names,
            interrupt,
        )?;
        let is_whole = copied.lost.is_empty();
        destination.add_volumes(copied, report);
        let bytes = destination::put_base(&*destination.store, stored(base), &file, interrupt)?;
        destination.add_base(stored(base), bytes, &names);
        if !is_whole {
            destination.write_manifest()?;
        }
        Ok(bytes)
    }
}
