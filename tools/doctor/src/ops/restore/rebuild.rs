//! Loads the newest intact snapshot from before the target, and replays the log after it.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use holdfast_engine::batch::BatchId;
use holdfast_engine::digest::Digest;
use holdfast_engine::hashing::HashSeed;
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_formats::rdb::{Checksum, RdbReader};
use holdfast_wal::archive::{ArchivedSegment, History};
use holdfast_wal::{Entry, GroupId, WalError};

use super::report::{Restored, Snapshot};
use super::{OnDamage, RestoreOptions, Until};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::shown_path;
use crate::inputs::aof::build::Build;
use crate::inputs::aof::replay::Replay;
use crate::inputs::log::origin::{is_damaged, last_index};
use crate::inputs::log::snapshot_position::{SnapshotFields, SnapshotPosition};
use crate::inputs::log::{End, KIND_PROPOSAL, LogSummary, Origin, may_go_on};
use crate::inputs::newer;
use crate::inputs::rdb::{self, Method, RepairPaths};
use crate::model::{ImageError, Item, read_image_and_fields};

/// The group of Raft's own log.
const GROUP: GroupId = GroupId(0);
const BUFFER_BYTES: usize = 1 << 20;

/// Gets a part of a state, and whether it is the first.
type EachPart<'e> = &'e mut dyn FnMut(&Replay, bool) -> Result<(), DoctorError>;

/// A state while it is built.
pub(super) struct State {
    build: Build,
    lineage: Lineage,
    /// The last entry that it contains.
    index: u64,
}

impl State {
    fn empty(bound: MemoryBound, interrupt: &Interrupt) -> Self {
        Self {
            build: Build::new(bound, interrupt),
            lineage: Lineage::from(BatchId::default()),
            index: 0,
        }
    }

    /// Loads a whole snapshot.
    ///
    /// # Errors
    /// In words, what is wrong with it; in the outer result, the wish to stop.
    fn load(
        path: &Path,
        place: &SnapshotPosition,
        bound: MemoryBound,
        interrupt: &Interrupt,
    ) -> Result<Result<Self, String>, DoctorError> {
        let mut build = Build::with_seed(HashSeed(place.seed), bound, interrupt);
        match load_into(&mut build, path, interrupt) {
            Ok(()) => Ok(Ok(Self {
                build,
                lineage: Lineage::from(place.batch),
                index: place.index,
            })),
            Err(ImageError::Format(error)) => Ok(Err(error.to_string())),
            Err(ImageError::Doctor(
                error @ (DoctorError::Interrupted | DoctorError::MemoryExceeded { .. }),
            )) => Err(error),
            Err(ImageError::Doctor(error)) => Ok(Err(error.with_causes())),
        }
    }

    /// Hands over all that it holds, in one part if it fits into memory, with whether that is the first one, and notes
    /// what it comes to.
    ///
    /// # Errors
    /// What `each` says; if the log is not of this state; if keys that must be together do not fit.
    pub(super) fn finish(
        self,
        origin: &Origin,
        restored: &mut Restored,
        each: EachPart<'_>,
    ) -> Result<(), DoctorError> {
        let mut digest = Digest::default();
        self.build.finish()?.for_each_part(&mut |part| {
            if let Some(why) = part.first_failure() {
                return Err(DoctorError::NothingDone {
                    path: origin.path().to_path_buf(),
                    what: format!("{why}; a larger --memory would identify the entry"),
                });
            }
            let is_first = restored.parts == 0;
            restored.parts += 1;
            restored.keys = restored.keys.saturating_add(part.len());
            // All parts have the same users.
            digest = digest.plus(match is_first {
                true => part.digest(),
                false => part.digest_of_keys(),
            });
            each(part, is_first)
        })?;
        restored.digest = digest.to_string();
        Ok(())
    }
}

fn load_into(build: &mut Build, path: &Path, interrupt: &Interrupt) -> Result<(), ImageError> {
    let wrong = |what: &str| {
        ImageError::Doctor(DoctorError::NothingDone {
            path: path.to_path_buf(),
            what: what.to_owned(),
        })
    };
    let doctor = ImageError::Doctor;
    let file = File::open(path).map_err(|error| doctor(DoctorError::io("open", path)(error)))?;
    let size = file.metadata();
    let size = size.map_err(|error| doctor(DoctorError::io("read", path)(error)))?;
    let size = size.len();
    let stream = BufReader::with_capacity(BUFFER_BYTES, file);
    let mut reader = RdbReader::new(stream, Some(size)).map_err(ImageError::Format)?;
    let progress = Progress::new("Loading", size, interrupt);
    let mut fields = SnapshotFields::default();
    let mut keys = 0;
    let mut put = |item| {
        keys += u64::from(matches!(item, Item::Key(_)));
        build.put_item(item)
    };
    let mut field = |name, value| fields.take(name, value);
    read_image_and_fields(&mut reader, &mut |at| progress.at(at), &mut put, &mut field)?;
    if reader.checksum() != Some(Checksum::Verified) || reader.position() != size {
        return Err(wrong("the file has an invalid ending"));
    }
    let keys_said = fields.text("hf-keys").and_then(|text| text.parse().ok());
    // What went to temporary files has its checksum and its number of keys to vouch for it.
    let is_same = build.in_memory().is_none_or(|replay| {
        let digest = replay.digest_of_keys().to_string();
        replay.len() == keys && fields.text("hf-digest") == Some(&digest)
    });
    if keys_said != Some(keys) || !is_same {
        return Err(wrong("its keys do not match its recorded count or digest"));
    }
    Ok(())
}

/// Rebuilds what `options` asks for, as far as possible.
///
/// # Errors
/// If there is nothing to begin with.
pub(super) fn rebuild(
    origin: &Origin,
    options: &RestoreOptions,
    interrupt: &Interrupt,
) -> Result<(State, Restored), DoctorError> {
    let history = origin.history()?;
    let mut restored = Restored {
        log_id: origin.log_id(),
        ..Restored::default()
    };
    for path in origin.unreadable() {
        let path = shown_path(path);
        restored.notes.push(format!(
            "{path} is not a snapshot of this log, or its beginning is damaged"
        ));
    }
    let mut state = begin(origin, options, &mut restored, interrupt)?;
    let ended = execute(
        (origin.path(), &history),
        &mut state,
        options.until,
        &mut restored,
        interrupt,
    )?;
    if let ReplayEnd::Diverged { index, why } = &ended {
        restored.missing.push(why.clone());
        if options.on_damage == OnDamage::KeepWhatIsBefore && *index > 0 {
            // A batch that fails half-way leaves a state that never was: the one before it is built anew.
            let before = RestoreOptions {
                until: Until::Index(*index - 1),
                ..options.clone()
            };
            let (state, mut again) = rebuild(origin, &before, interrupt)?;
            again.missing.append(&mut restored.missing);
            return Ok((state, again));
        }
    }
    // The whole log is read for it: only where something depends on it.
    let needs_end = !matches!(options.until, Until::Index(_)) || origin.is_of_cluster();
    let live = needs_end.then(|| origin.live(interrupt)).flatten();
    match (ended, options.until) {
        (_, Until::Index(index)) if state.index < index => {
            restored
                .missing
                .push(format!("the log does not reach index {index}"));
        }
        (ReplayEnd::AtEnd { .. }, Until::TimeMs(_)) if origin.is_archive_alone() => {
            let what = "the archive ends before that time, and the live log is missing";
            restored.missing.push(what.to_owned());
        }
        (ReplayEnd::AtEnd { reason }, Until::TimeMs(_) | Until::End) => {
            if live.as_ref().is_some_and(|live| live.end != End::Clean) {
                let reason = format!("the log ends there: {reason}");
                restored.notes.push(reason);
            }
            // A time that was reached before the end of the log is reached, whatever comes then.
            note_end(
                history.archived(),
                live.as_ref(),
                state.index,
                &mut restored,
            );
        }
        _ => {}
    }
    if state.index == 0 && restored.missing.is_empty() {
        let what = "there is no snapshot and no log entry";
        restored.missing.push(what.to_owned());
    }
    note_doubts(origin, live.as_ref(), &state, &mut restored);
    restored.last_index = state.index;
    Ok((state, restored))
}

/// The newest state that is old enough: a snapshot, or none.
fn begin(
    origin: &Origin,
    options: &RestoreOptions,
    restored: &mut Restored,
    interrupt: &Interrupt,
) -> Result<State, DoctorError> {
    for (path, place) in origin.snapshots() {
        let is_old_enough = match options.until {
            Until::Index(index) => place.index <= index,
            Until::TimeMs(time_ms) => place.time_ms <= time_ms,
            Until::End => true,
        };
        if !is_old_enough {
            continue;
        }
        let loaded = match State::load(path, place, options.bound, interrupt)? {
            Err(what) if options.on_damage == OnDamage::KeepWhatIsBefore => {
                mended(path, place, options.bound, restored, interrupt)?.ok_or(what)
            }
            loaded => loaded,
        };
        match loaded {
            Ok(state) => {
                restored.time_ms = Some(place.time_ms).filter(|time_ms| *time_ms > 0);
                restored.snapshot = Some(Snapshot {
                    path: path.clone(),
                    index: place.index,
                });
                return Ok(state);
            }
            Err(what) => {
                let path = shown_path(path);
                let note = format!("{path} is damaged and was skipped: {what}");
                restored.notes.push(note);
            }
        }
    }
    Ok(State::empty(options.bound, interrupt))
}

/// The state of a damaged snapshot whose checksum tells what was changed, so that nothing of it is lost.
fn mended(
    path: &Path,
    place: &SnapshotPosition,
    bound: MemoryBound,
    restored: &mut Restored,
    interrupt: &Interrupt,
) -> Result<Option<State>, DoctorError> {
    let would_be = rdb::repair(path, &RepairPaths::default(), interrupt);
    if !matches!(would_be, Ok(report) if report.method == Method::Undone) {
        return Ok(None);
    }
    let folder = crate::base::output_file::private_folder()
        .tempdir()
        .map_err(DoctorError::io("make", "a folder".as_ref()))?;
    let whole = folder.path().join("whole.rdb");
    let paths = RepairPaths {
        output: Some(whole.clone()),
        ..RepairPaths::default()
    };
    rdb::repair(path, &paths, interrupt)?;
    let path = shown_path(path);
    let note = format!("{path} was damaged and has been corrected from its checksum");
    restored.notes.push(note);
    Ok(State::load(&whole, place, bound, interrupt)?.ok())
}

/// How the execution of a log ended.
enum ReplayEnd {
    /// With what was asked for, or where `Restored::missing` says.
    AsAsked,
    /// As there is no more, or nothing that can be read.
    AtEnd { reason: String },
    /// At an entry that does not fit the state.
    Diverged { index: u64, why: String },
}

/// Executes the log behind a state.
fn execute(
    (path, history): (&Path, &History),
    state: &mut State,
    until: Until,
    restored: &mut Restored,
    interrupt: &Interrupt,
) -> Result<ReplayEnd, DoctorError> {
    let last = match until {
        Until::Index(index) => index,
        Until::TimeMs(_) | Until::End => u64::MAX,
    };
    if state.index >= last {
        return Ok(ReplayEnd::AsAsked);
    }
    let mut stop = None;
    let visited = history.for_each_entry(GROUP, state.index + 1..=last, |entry| {
        stop = match newer::check_entry(path, &entry) {
            Ok(()) => step(&entry, state, until, restored, interrupt),
            Err(error) => Some(Stop::Failed(error)),
        };
        match stop {
            Some(_) => Err(WalError::Closed),
            None => Ok(()),
        }
    });
    Ok(match (stop, visited) {
        (Some(Stop::Failed(error)), _) => return Err(error),
        (Some(Stop::Later), _) => ReplayEnd::AsAsked,
        (Some(Stop::Diverged { index, why }), _) => ReplayEnd::Diverged { index, why },
        (None, Ok(end)) if end.last_index == Some(last) => ReplayEnd::AsAsked,
        (None, Ok(end)) => ReplayEnd::AtEnd { reason: end.reason },
        (None, Err(error @ WalError::Newer { .. })) => return Err(newer::log_error(path, &error)),
        (None, Err(error)) => {
            restored.missing.push(match error {
                WalError::OutOfOrder {
                    expected, found, ..
                } => {
                    format!("entry {expected} is missing; the next available one is {found}")
                }
                error => error.to_string(),
            });
            ReplayEnd::AsAsked
        }
    })
}

/// Why the log is read no further.
enum Stop {
    /// It cannot be executed, or nobody wishes it any more.
    Failed(DoctorError),
    /// What comes now is younger than what was asked for.
    Later,
    /// An entry does not fit the state.
    Diverged { index: u64, why: String },
}

fn step(
    entry: &Entry,
    state: &mut State,
    until: Until,
    restored: &mut Restored,
    interrupt: &Interrupt,
) -> Option<Stop> {
    if let Err(error) = interrupt.check() {
        return Some(Stop::Failed(error));
    }
    let index = entry.index;
    let diverged = |why: String| Stop::Diverged {
        index,
        why: format!("entry {index} cannot be executed: {why}"),
    };
    if entry.kind.0 == KIND_PROPOSAL {
        match state.lineage.judge(&entry.payload) {
            Err(error) => return Some(diverged(error.to_string())),
            Ok(Verdict::Void(_)) => restored.void += 1,
            Ok(Verdict::Incomplete) => {}
            Ok(Verdict::Valid { time_ms, body, .. }) => {
                if matches!(until, Until::TimeMs(last) if time_ms > last) {
                    return Some(Stop::Later);
                }
                match state.build.execute_batch(&body.joined(), time_ms) {
                    Err(DoctorError::Diverged(error)) => return Some(diverged(error.to_string())),
                    Err(error) => return Some(Stop::Failed(error)),
                    Ok(count) => restored.effects += count as u64,
                }
                restored.batches += 1;
                restored.time_ms = restored.time_ms.max(Some(time_ms));
            }
        }
    }
    state.index = index;
    None
}

/// Notes whether the log goes on behind where it was read to its end.
fn note_end(
    archived: &[ArchivedSegment],
    live: Option<&LogSummary>,
    reached: u64,
    restored: &mut Restored,
) {
    let last = last_index(archived, live).unwrap_or(0);
    let is_archive_alone = live.and_then(|live| live.indexes).is_none();
    if is_damaged(live) {
        let what = "the log is damaged in its fsynced part";
        restored.missing.push(what.to_owned());
    } else if reached < last && is_archive_alone && may_go_on(archived, reached) {
        let what = format!("entries up to {last} begin in the archive but are incomplete there");
        restored.notes.push(what);
    } else if reached < last {
        let what = format!("entries up to {last} existed but are missing");
        restored.missing.push(what);
    }
}

/// Notes what a state does not say by itself.
fn note_doubts(origin: &Origin, live: Option<&LogSummary>, state: &State, restored: &mut Restored) {
    if !state.lineage.is_between_batches() {
        let note = "the last batch is incomplete and was omitted";
        restored.notes.push(note.to_owned());
    }
    let committed = live.and_then(|live| live.committed);
    let committed = committed.filter(|committed| *committed < state.index);
    if let Some(committed) = committed.filter(|_| origin.is_of_cluster()) {
        restored.notes.push(format!(
            "entries {} to {} are not recorded as committed, so other nodes may have different ones",
            committed + 1,
            state.index
        ));
    }
}
