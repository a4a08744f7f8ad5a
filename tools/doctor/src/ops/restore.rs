//! Point-in-time recovery from a snapshot and the live or archived log after it. `repair` uses it
//! too, for damaged data directories.
//!
//! It runs the server's own code: `holdfast_wal` reads the log, `holdfast_engine::lineage` decides
//! which batches are valid, and `holdfast_engine::replay` applies them.
//!
//! | file | job |
//! |---|---|
//! | `rebuild` | picks the base for a target, and says why a target cannot be reached |
//! | `state`, `replay` | load a base, and replay the log after it |
//! | `flush` | finds the last FLUSHALL or FLUSHDB |
//! | `into` | sends keys to a running server |
//! | `timestamp` | parses `--to-time` |
//! | `report` | what was restored, and what is missing |
//!
//! Only the output is written, and it is verified before it gets its final name. A state is
//! reported as complete only if it is exactly the requested one.

mod flush;
pub(crate) mod into;
mod rebuild;
mod replay;
mod report;
mod state;
mod timestamp;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use self::into::{Restorer, Tally};
use self::replay::Tail;
use super::selection::Selection;
use super::source::{Source, hand_over};
use crate::base::clock::{now_ms, utc_text};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::output_file::OutputFile;
use crate::base::progress::Interrupt;
use crate::base::stdio;
use crate::encode::format::{Form, FormWriter, Losses};
use crate::encode::rdb_value::Loss;
use crate::inputs::log::Origin;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{Next, Timeline};
use crate::model::{Item, digest, name_digest};

pub(crate) use flush::Flush;
pub use report::{Restored, Snapshot};
pub use timestamp::parse as parse_moment;

/// Up to where the log is executed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Until {
    /// The entry with this index is the last.
    Index(u64),
    /// The last batch is the last one of this Unix millisecond.
    TimeMs(i64),
    /// All that there is.
    #[default]
    End,
}

/// What to make of a log that is damaged before the state that was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// Nothing is written.
    Refuse,
    /// The state before the damage is good enough, and marked as lossy.
    KeepWhatIsBefore,
}

/// What to rebuild, and where to.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// Up to where.
    pub until: Until,
    /// What to do about damage.
    pub on_damage: OnDamage,
    /// The file to write; without one there is only a report.
    pub output: Option<PathBuf>,
    /// Its form.
    pub form: Form,
    /// What its keys may take of memory at once.
    pub bound: MemoryBound,
}

/// A state to rebuild.
pub(crate) struct Target<'t> {
    pub(crate) timeline: &'t dyn Timeline,
    pub(crate) options: &'t RestoreOptions,
    /// If set, the target is the moment before it, whatever `options.until` says.
    pub(crate) flush: Option<Flush>,
}

impl Target<'_> {
    fn reach(&self, interrupt: &Interrupt) -> Result<(rebuild::State, Restored), DoctorError> {
        let Some(flush) = &self.flush else {
            return rebuild::reach(self.timeline, self.options, interrupt);
        };
        let options = RestoreOptions {
            until: Until::Index(flush.index.saturating_sub(1)),
            ..self.options.clone()
        };
        let (mut state, mut restored) = rebuild::reach(self.timeline, &options, interrupt)?;
        restored.effects += state
            .build
            .execute_batch(&flush.earlier_effects, flush.time_ms)?
            as u64;
        let clock = WallClock::of(self.timeline, interrupt)?;
        restored.notes.push(flush.note(clock));
        Ok((state, restored))
    }

    /// Refuses a time for which the log may not have the state. In a file that is only worth a
    /// note, but on a server it would overwrite good keys.
    fn check_is_certain(
        &self,
        restored: &Restored,
        interrupt: &Interrupt,
    ) -> Result<(), DoctorError> {
        let (Until::TimeMs(time_ms), None) = (self.options.until, &self.flush) else {
            return Ok(());
        };
        let wall_ms = WallClock::of(self.timeline, interrupt)?.wall_ms(time_ms);
        let (timeline, time) = (self.timeline, utc_text(wall_ms));
        if wall_ms > now_ms() {
            let what = format!("{time} is in the future; a time without an offset is UTC");
            return Err(DoctorError::Usage(what));
        }
        let is_stopped_member = !timeline.is_live() && timeline.data_set_id() != timeline.log_id();
        if !is_stopped_member || restored.time_ms == Some(time_ms) {
            return Ok(());
        }
        match timeline.entries(restored.last_index + 1)?.next(interrupt)? {
            Next::Entry(_) => Ok(()),
            _ => Err(DoctorError::NothingDone {
                path: timeline.location().to_path_buf(),
                what: format!(
                    "this node is stopped and its log ends before {time}, so it may lack writes; \
                     use a running node's directory, or --to-index {}",
                    restored.last_index
                ),
            }),
        }
    }
}

/// Rebuilds a state and writes it.
///
/// # Errors
/// If there is nothing to begin with, if the state that was asked for cannot be reached and `options`
/// does not take less, or if the output cannot be written.
pub fn restore(
    origin: &Origin,
    options: &RestoreOptions,
    interrupt: &Interrupt,
) -> Result<Restored, DoctorError> {
    let target = Target {
        timeline: origin,
        options,
        flush: None,
    };
    restore_from(&target, &Selection::default(), interrupt)
}

/// The same for any target. Only the selected keys are written.
pub(crate) fn restore_from(
    target: &Target<'_>,
    selection: &Selection,
    interrupt: &Interrupt,
) -> Result<Restored, DoctorError> {
    let (timeline, options) = (target.timeline, target.options);
    let (state, mut restored) = target.reach(interrupt)?;
    match &options.output {
        None => state.finish(timeline, &mut restored, &mut |_, _| interrupt.check())?,
        Some(path) => {
            let output = (path.as_path(), options.form);
            restored.losses = write(timeline, state, selection, output, &mut restored, interrupt)?;
            restored.output = Some(path.clone());
            let is_lost = |loss: Loss| restored.losses.contains_key(loss.name());
            if is_lost(Loss::Producers) || is_lost(Loss::ReleasedEntries) {
                let note = "`--to rdb14` keeps all the state of streams";
                restored.notes.push(note.to_owned());
            }
        }
    }
    Ok(restored)
}

/// Rebuilds a state, and puts its keys back into a running server.
pub(crate) fn restore_into(
    target: &Target<'_>,
    mut restorer: Restorer<'_>,
    interrupt: &Interrupt,
) -> Result<(Restored, Tally), DoctorError> {
    let (state, mut restored) = target.reach(interrupt)?;
    target.check_is_certain(&restored, interrupt)?;
    let base_index = restored.snapshot.as_ref().map_or(0, |base| base.index);
    if !restorer.is_dry_run()
        && let Some(warning) = target.timeline.hold(base_index)
    {
        stdio::note(&format!("warning: {warning}"));
        restored.notes.push(warning);
    }
    let mut has_begun = false;
    let finished = state.finish(target.timeline, &mut restored, &mut |part, _| {
        has_begun = true;
        restorer.restore(part, interrupt);
        Ok(())
    });
    let mut tally = restorer.finish();
    match finished {
        // The server has changed, so the report must say how far the restore came.
        Err(error) if has_begun => _ = tally.stopped.get_or_insert_with(|| error.with_causes()),
        finished => finished?,
    }
    Ok((restored, tally))
}

/// Hands over the newest state that a data directory, its log or an archive gives.
///
/// # Errors
/// If it is not whole, and what `sink` says.
pub(crate) fn for_each_item(
    path: &Path,
    bound: MemoryBound,
    interrupt: &Interrupt,
    sink: &mut dyn FnMut(Item) -> Result<(), DoctorError>,
) -> Result<(), DoctorError> {
    let origin = Origin::open(path, None, &[])?;
    let options = RestoreOptions {
        until: Until::End,
        on_damage: OnDamage::Refuse,
        output: None,
        form: Form::Rdb12,
        bound,
    };
    let (state, mut restored) = rebuild::reach_with(&origin, &options, Tail::Logged, interrupt)?;
    state.finish(&origin, &mut restored, &mut |part, is_first| {
        hand_over(part, is_first, sink)
    })
}

/// Writes what was rebuilt, and reads it back where the form lost nothing. Returns what it lost.
fn write(
    timeline: &dyn Timeline,
    state: rebuild::State,
    selection: &Selection,
    (path, form): (&Path, Form),
    restored: &mut Restored,
    interrupt: &Interrupt,
) -> Result<Losses, DoctorError> {
    let failed = || DoctorError::io("write", path);
    let file = OutputFile::create(path)?;
    let mut writer = FormWriter::new(file, form).map_err(failed())?;
    if form.version().is_some()
        && selection.is_all()
        && let Some(field) = state.shard_field()
    {
        writer.item(&field).map_err(failed())?;
    }
    let mut want = KeysDigest::default();
    state.finish(timeline, restored, &mut |part, is_first| {
        hand_over(part, is_first, &mut |item| {
            interrupt.check()?;
            if matches!(&item, Item::Key(key) if !selection.wants(key)) {
                return Ok(());
            }
            want.add(&item);
            writer.item(&item).map_err(failed())
        })
    })?;
    restored.keys = want.keys;
    let (mut file, _, losses) = writer.finish().map_err(failed())?;
    file.flush().map_err(failed())?;
    if form.version().is_some() && losses.is_empty() {
        let mut found = KeysDigest::default();
        let written = file.temporary_path();
        Source::open(written)?.for_each(interrupt, &mut |item| {
            found.add(&item);
            Ok(())
        })?;
        if found != want {
            return Err(DoctorError::NothingDone {
                path: path.to_path_buf(),
                what: "verification failed: the output differs from the restored state".to_owned(),
            });
        }
    }
    file.finish()?;
    Ok(losses)
}

/// What keys come to, in whatever order.
#[derive(Debug, Default, PartialEq, Eq)]
struct KeysDigest {
    keys: u64,
    digest: u128,
}

impl KeysDigest {
    fn add(&mut self, item: &crate::model::Item) {
        if let crate::model::Item::Key(key) = item {
            self.keys += 1;
            let one = digest(key) ^ name_digest(key).rotate_left(1);
            self.digest = self.digest.wrapping_add(one);
        }
    }
}
