//! `Upkeep`: mends volumes, uploads further bases, merges small chunks and applies the retention.
//!
//! It runs one job at a time on a thread of its own, so that a large base does not delay new
//! entries. Nothing is deleted until the object that replaces it has been read and found intact.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use holdfast_ledger::volume::VolumeName;
use holdfast_wal::archive::Base;

use super::agreement::{self, Agreement};
use super::destination::{self, Destination};
use super::mending::{LastRound, Mending, Verified};
use super::predecessor::Predecessor;
use super::sweep::Round;
use super::volumes::{self, Copied};
use super::{BackupOptions, BackupReport, plan};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::backup::base_object;
use crate::inputs::backup::catalog::Lack;
use crate::inputs::backup::chunk::{Chunk, ChunkWriter};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::Sweep;
use crate::inputs::backup::reader::stored;
use crate::inputs::backup::store::Store;
use crate::inputs::timeline::{BaseFile, Timeline};
use crate::inputs::volumes::Volumes;

/// With `--follow`, upkeep rests this long after a failure.
const FAILURE_PAUSE: Duration = Duration::from_secs(30);

/// A short retention period shortens the time between bases.
const BASES_PER_PERIOD_MIN: u32 = 4;

type Context<'c> = (&'c dyn Timeline, &'c BackupOptions);

enum Job {
    Mend(Box<Mending>),
    /// With the volumes that the backup has lost already, which do not stop it.
    Upload(Base, BaseFile, Volumes, Vec<Lack>),
    /// Reads the base that is to become the oldest. The second is the oldest so far.
    Verify(Base, Option<Base>),
    /// With the volumes that the manifest no longer names.
    Expire(Vec<Base>, Vec<Chunk>, BTreeSet<VolumeName>),
    Merge(Vec<Chunk>),
    /// Deletes the parts of an interrupted or concurrent merge.
    Supersede(Chunk, Vec<Chunk>),
    /// Reads the newest base, and deletes an earlier generation.
    Retire(Option<Base>, Predecessor),
}

enum Done {
    Mended(Copied, Sweep, Verified),
    /// With its size, and the volumes that it names.
    Uploaded(Base, u64, Vec<VolumeName>, Copied),
    Verified(Base),
    Expired(Vec<Base>, Vec<Chunk>, BTreeSet<VolumeName>),
    Merged(Option<(Chunk, u64)>, Vec<Chunk>),
    /// With the number of objects.
    Retired(u64),
}

pub(super) struct Upkeep {
    store: Arc<dyn Store>,
    interrupt: Interrupt,
    running: Option<JoinHandle<Result<Done, BackupError>>>,
    finished: Option<Result<Done, BackupError>>,
    /// Files and objects that turned out to be damaged, or to need another key.
    unreadable: HashSet<PathBuf>,
    failed_at: Option<Instant>,
    mended: Option<LastRound>,
    verified: Verified,
    is_stopped: bool,
    /// Oldest first.
    predecessors: Vec<Predecessor>,
}

impl Upkeep {
    pub(super) fn new(store: Arc<dyn Store>, interrupt: &Interrupt) -> Self {
        Self {
            store,
            interrupt: interrupt.clone(),
            running: None,
            finished: None,
            unreadable: HashSet::new(),
            failed_at: None,
            mended: None,
            verified: Verified::default(),
            is_stopped: false,
            predecessors: Vec::new(),
        }
    }

    /// Turns to another generation. A job of the last one may still end, and is forgotten.
    pub(super) fn move_to(&mut self, store: Arc<dyn Store>, predecessors: Vec<Predecessor>) {
        *self = Self {
            predecessors,
            is_stopped: self.is_stopped,
            ..Self::new(store, &self.interrupt)
        };
    }

    /// Records a finished job and starts the next one. Returns whether a job is running.
    pub(super) fn step(
        &mut self,
        context: Context<'_>,
        destination: &mut Destination<'_>,
        report: &mut BackupReport,
    ) -> Result<bool, BackupError> {
        match &self.running {
            Some(thread) if !thread.is_finished() => return Ok(true),
            _ => self.wait(),
        }
        let mut job = None;
        match self.finished.take() {
            None => {}
            Some(Ok(mut done)) => {
                match &mut done {
                    Done::Retired(_) => drop(self.predecessors.remove(0)),
                    Done::Mended(.., verified) => {
                        self.verified = std::mem::take(verified);
                        // Other jobs get their turn, however long a round takes.
                        self.mended = Some(LastRound::now(context.1));
                    }
                    _ => {}
                }
                job = record(done, destination, report)?;
            }
            Some(Err(error)) => self.note_failure(error, context.1, report)?,
        }
        if self.is_stopped
            || self
                .failed_at
                .is_some_and(|at| at.elapsed() < FAILURE_PAUSE)
        {
            return Ok(false);
        }
        if job.is_none() {
            job = self.choose_mending(context, destination)?;
        }
        if job.is_none() {
            job = self.choose_upload(context, destination, report)?;
        }
        if job.is_none() {
            job = self.choose_cleaning(context.1, destination);
        }
        if matches!(job, Some(Job::Upload(..)))
            && agreement::confirm(context.0, destination, &self.interrupt)? == Agreement::Behind
        {
            return Ok(false);
        }
        self.running = job.map(|job| {
            let (store, interrupt) = (Arc::clone(&self.store), self.interrupt.clone());
            let log_id = destination.log_id.clone();
            thread::spawn(move || job.run(&*store, &log_id, &interrupt))
        });
        Ok(self.running.is_some())
    }

    /// Waits for the running job.
    pub(super) fn wait(&mut self) {
        if let Some(thread) = self.running.take() {
            let joined = thread.join();
            self.finished = Some(joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
    }

    /// Starts no more jobs.
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    fn note_failure(
        &mut self,
        error: BackupError,
        options: &BackupOptions,
        report: &mut BackupReport,
    ) -> Result<(), BackupError> {
        match &error {
            BackupError::Damaged { path, .. } => {
                report.note_damage(&error.to_string());
                self.unreadable.insert(path.clone());
            }
            BackupError::WrongKey { path } if options.follow.is_some() => {
                report.note_lasting_error(&error.to_string());
                self.unreadable.insert(path.clone());
            }
            _ if self.is_stopped => {}
            BackupError::Doctor(DoctorError::Interrupted) => return Err(error),
            BackupError::Doctor(_) if options.follow.is_some() => {
                report.note_error(&format!(
                    "{error}; base snapshot uploads, chunk merges and the deletion of expired objects are postponed"
                ));
                self.failed_at = Some(Instant::now());
            }
            _ => return Err(error),
        }
        Ok(())
    }

    /// A single run mends once. A run that follows does so as often as it audits the backup, and after the node's alarm.
    fn choose_mending(
        &mut self,
        (source, options): Context<'_>,
        destination: &Destination<'_>,
    ) -> Result<Option<Job>, BackupError> {
        let is_due = |last: &LastRound| {
            options.follow.is_some() && last.is_outdated(options, destination.period())
        };
        if !self.mended.as_ref().is_none_or(is_due) {
            return Ok(None);
        }
        self.mended = Some(LastRound::now(options));
        let round = options.follow.map_or(Round::ONLY, |_| Round::ONE_OF_MANY);
        let mending = Mending::plan(source, destination, round, &mut self.verified)?;
        Ok(mending.map(|it| Job::Mend(Box::new(it))))
    }

    fn choose_upload(
        &self,
        (source, options): Context<'_>,
        destination: &Destination<'_>,
        report: &mut BackupReport,
    ) -> Result<Option<Job>, BackupError> {
        let catalog = destination.catalog();
        let keep = Duration::from_millis(destination.keep_ms().unsigned_abs());
        let interval = options.base_interval.min(keep / BASES_PER_PERIOD_MIN);
        for base in source.bases()? {
            if !self.unreadable.contains(&base.location)
                && plan::is_due(catalog, stored(&base), interval)
                && let Some(file) = source.fetch(&base, &self.interrupt)?
            {
                let (volumes, lacks) = (source.volumes()?, catalog.lacks());
                let is_new = |it: &VolumeName| {
                    !catalog.volumes.contains_key(it) && !lacks.contains(&Lack::Volume(*it))
                };
                // The upload reports a damaged beginning.
                let names = base_object::volumes_of(&file).unwrap_or_default();
                match names
                    .into_iter()
                    .filter(is_new)
                    .find(|it| !volumes.may_have(*it))
                {
                    Some(name) => report.note_awaited(&base.location, name),
                    None => return Ok(Some(Job::Upload(stored(&base), file, volumes, lacks))),
                }
            }
        }
        Ok(None)
    }

    fn choose_cleaning(
        &self,
        options: &BackupOptions,
        destination: &Destination<'_>,
    ) -> Option<Job> {
        let (catalog, manifest) = (destination.catalog(), destination.manifest());
        let keep_ms = destination.keep_ms();
        let is_intact = |name: String| !self.unreadable.contains(&self.store.path_of(&name));
        let cutoff_ms = plan::cutoff_ms(catalog, now_ms(), keep_ms);
        if let Some(oldest) = self
            .predecessors
            .first()
            .filter(|it| it.end_ms <= cutoff_ms)
            && !manifest.is_catching_up
            && catalog.lacks().is_empty()
        {
            let newest = catalog.bases.keys().next_back().copied();
            if newest.is_none_or(|base| is_intact(base_object::name_of(base))) {
                return Some(Job::Retire(newest, oldest.clone()));
            }
        }
        let oldest = catalog.bases.keys().rfind(|base| {
            (base.log_time_ms <= cutoff_ms || base.index == manifest.floor)
                && base.index >= manifest.floor
                && is_intact(base_object::name_of(**base))
        });
        if let Some(&base) = oldest {
            let (bases, chunks) = plan::expired(catalog, base.index);
            let is_expected = manifest.start().is_some_and(|start| start < base.index);
            if is_expected || !bases.is_empty() || !chunks.is_empty() {
                return Some(Job::Verify(base, bases.first().copied()));
            }
        }
        let mut chunks: Vec<_> = catalog
            .chunks
            .iter()
            .map(|(c, bytes)| (*c, *bytes))
            .collect();
        if !self.unreadable.is_empty() {
            chunks.retain(|(chunk, _)| is_intact(chunk.name()));
        }
        if let Some((larger, parts)) = plan::superseded(&chunks) {
            return Some(Job::Supersede(larger, parts));
        }
        let bases: Vec<u64> = catalog.bases.keys().map(|base| base.index).collect();
        plan::merge(&chunks, &bases, options.chunk_bytes).map(Job::Merge)
    }
}

/// Updates the catalog, and returns the job that must follow.
fn record(
    done: Done,
    destination: &mut Destination<'_>,
    report: &mut BackupReport,
) -> Result<Option<Job>, BackupError> {
    match done {
        Done::Mended(copied, sweep, _) => {
            destination.add_volumes(copied, report);
            destination.record_sweep(sweep)?;
        }
        Done::Uploaded(base, bytes, names, copied) => {
            report.count_base(bytes);
            destination.add_volumes(copied, report);
            destination.add_base(base, bytes, &names);
        }
        Done::Verified(base) if destination.catalog().bases.contains_key(&base) => {
            destination.raise_floor(base.index)?;
            let (bases, chunks) = plan::expired(destination.catalog(), base.index);
            let stored = BTreeSet::from_iter(destination.catalog().volumes.keys().copied());
            let unnamed = &stored - &destination.manifest().volumes().collect();
            return Ok(Some(Job::Expire(bases, chunks, unnamed)));
        }
        Done::Verified(_) => {}
        Done::Retired(count) => {
            report.objects_expired += count;
            report.log("an earlier generation has expired, and is deleted");
        }
        Done::Expired(bases, chunks, volumes) => {
            report.objects_expired += (bases.len() + chunks.len() + volumes.len()) as u64;
            destination.update(|catalog| {
                catalog.volumes.retain(|name, _| !volumes.contains(name));
                catalog.bases.retain(|base, _| !bases.contains(base));
                catalog
                    .chunks
                    .retain(|chunk, _| chunks.binary_search(chunk).is_err());
            });
        }
        Done::Merged(merged, parts) => {
            report.chunks_merged += parts.len() as u64;
            destination.update(|catalog| {
                catalog
                    .chunks
                    .retain(|chunk, _| parts.binary_search(chunk).is_err());
                catalog.chunks.extend(merged);
            });
        }
    }
    Ok(None)
}

impl Job {
    fn run(
        self,
        store: &dyn Store,
        log_id: &str,
        interrupt: &Interrupt,
    ) -> Result<Done, BackupError> {
        let delete = |chunks: &[Chunk]| {
            let names: Vec<_> = chunks.iter().map(|chunk| chunk.name()).collect();
            store.delete(&names)
        };
        interrupt.check()?;
        Ok(match self {
            Self::Mend(mending) => {
                let (copied, sweep, verified) = mending.run(store, interrupt)?;
                Done::Mended(copied, sweep, verified)
            }
            Self::Upload(base, file, source, lacks) => {
                let names = base_object::volumes_of(&file)?;
                let copied = volumes::upload(store, &source, &names, interrupt)?;
                // Without this base, the log that can make the volume again does not expire.
                if let Some((_, error)) = copied
                    .lost
                    .iter()
                    .find(|it| !lacks.contains(&Lack::Volume(it.0)))
                {
                    return Err(volumes::unusable(file.path().to_path_buf(), error));
                }
                Done::Uploaded(
                    base,
                    destination::put_base(store, base, &file, interrupt)?,
                    names,
                    copied,
                )
            }
            Self::Verify(base, older) => {
                base_object::download(store, base, &mut io::sink(), interrupt)?;
                volumes::verify_added(store, base, older, interrupt)?;
                Done::Verified(base)
            }
            Self::Expire(bases, chunks, unnamed) => {
                let names: Vec<_> = bases.iter().copied().map(base_object::name_of).collect();
                store.delete(&names)?;
                delete(&chunks)?;
                Done::Expired(bases, chunks, volumes::delete_unnamed(store, unnamed)?)
            }
            Self::Retire(base, predecessor) => {
                if let Some(base) = base {
                    base_object::download(store, base, &mut io::sink(), interrupt)?;
                    volumes::verify_added(store, base, None, interrupt)?;
                }
                Done::Retired(predecessor.delete()?)
            }
            Self::Merge(parts) => {
                let writer = join(store, log_id, &parts, interrupt)?;
                let merged = destination::put_chunk(store, log_id, writer)?;
                delete(&parts)?;
                Done::Merged(Some(merged), parts)
            }
            Self::Supersede(larger, parts) => {
                larger.fetch(store, log_id)?;
                delete(&parts)?;
                Done::Merged(None, parts)
            }
        })
    }
}

/// The entries of consecutive or overlapping chunks, each once.
fn join(
    store: &dyn Store,
    log_id: &str,
    parts: &[Chunk],
    interrupt: &Interrupt,
) -> Result<ChunkWriter, BackupError> {
    let mut writer = ChunkWriter::new(log_id).map_err(destination::compression_error(store))?;
    let mut last = 0;
    for part in parts {
        interrupt.check()?;
        let mut new = part
            .fetch(store, log_id)?
            .filter(|entry| entry.index > last);
        let pushed = new.try_for_each(|entry| writer.push(&entry));
        pushed.map_err(destination::compression_error(store))?;
        last = part.last;
    }
    Ok(writer)
}
