//! Finds the FLUSHALL or FLUSHDB to undo, and rebuilds the state before it.
//!
//! It is the last flush that removed a selected key, among those shortly before the very last one.
//! An older flush was probably intended, and is undone only if its index or time is given.

use std::cmp::Reverse;
use std::fmt;
use std::time::Duration;

use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::DatabaseIndex;

use super::Until;
use super::target::{BatchStart, Rebuilt, Target};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::inputs::aof::command_names::is_flush;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::ops::history::{self, Change, Filter, Window};
use crate::ops::selection::Selection;

/// A flush in the log. Adjacent flushes of one batch count as one.
#[derive(Debug)]
pub(crate) struct Flush {
    /// The changes that precede it in its batch.
    pub(super) before: BatchStart,
    wall_ms: i64,
    /// The databases that it emptied. `None` for all.
    databases: Option<Vec<u64>>,
    /// The earlier flushes that were found, newest first. Set only on the chosen flush.
    earlier: Vec<Flush>,
}

/// What to do if no flush removed a selected key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfNothingRemoved {
    Fail,
    /// Take the state before the last flush, if that has a selected key.
    TakeLast,
}

/// Rebuilds the state before the flush to undo. The target's own index or time ends the search, and
/// `lookback` is how far it goes on before the last flush.
///
/// # Errors
/// There is no such flush, a gap in the log may hide it, or the state cannot be rebuilt.
pub(crate) fn before_flush<'t>(
    target: &Target<'t>,
    selection: &Selection,
    lookback: Duration,
    otherwise: IfNothingRemoved,
) -> Result<(Rebuilt<'t>, Flush), DoctorError> {
    let mut flushes = recent(target, selection, lookback)?;
    for at in 0..flushes.len() {
        let flush = &flushes[at];
        let mut state = target.rebuild_within(&flush.before)?;
        if state.has_any(|key| flush.empties(key.database()) && selection.wants_stored(key))? {
            describe(&mut state, &flushes, at);
            let mut earlier = flushes.split_off(at + 1);
            let chosen = flushes.swap_remove(at);
            earlier.retain(|it| it.before.index < chosen.before.index);
            return Ok((state, Flush { earlier, ..chosen }));
        }
    }
    let (Some(last), Some(first)) = (flushes.first(), flushes.last()) else {
        let what = "the history has no such FLUSHALL or FLUSHDB; run `history` to see what changed";
        return Err(failed(target, what.to_owned()));
    };
    let earlier = first.before.index.saturating_sub(1);
    let hint = format!("add `--to-index {earlier}` to look for an earlier one");
    let mut state = target.rebuild_within(&last.before)?;
    // Without a pattern the user means other keys, and a change stream is back after each flush.
    let is_of_streams = selection.pattern.as_ref().is_some_and(|it| it != "*")
        && state.has_change_stream(&last.removed_of(selection))?;
    let only_streams = format!("of the selected keys, {last} removed only change streams");
    let (described, warning) = match otherwise {
        IfNothingRemoved::TakeLast if is_of_streams => {
            (&flushes[..], format!("{only_streams}; {hint}"))
        }
        IfNothingRemoved::TakeLast if state.has_any(|key| selection.wants_stored(key))? => {
            (&flushes[..1], format!("{last} removed no selected key"))
        }
        _ if is_of_streams => {
            let what = format!(
                "{only_streams}, which cannot be put back. --before-flush --output FILE saves their entries; \
                 if you mean another flush, {hint}"
            );
            return Err(failed(target, what));
        }
        _ => {
            let what =
                format!("no selected key was removed by {first}, or by a later flush; {hint}");
            return Err(failed(target, what));
        }
    };
    describe(&mut state, described, 0);
    state.warnings.push(warning);
    Ok((state, flushes.swap_remove(0)))
}

/// Tells the report which of the flushes was chosen.
fn describe(state: &mut Rebuilt<'_>, flushes: &[Flush], chosen: usize) {
    let notes = &mut state.restored.notes;
    notes.push(format!("this is the state just before {}", flushes[chosen]));
    if chosen > 0 {
        notes.push(format!("{chosen} other flushes removed no selected key"));
    }
    for other in &flushes[chosen + 1..] {
        let databases = other.databases.iter().flatten();
        let databases: String = databases.map(|it| format!(" --db {it}")).collect();
        state.warnings.push(format!(
            "this does not undo {other}; to choose that one, add `--to-index {}{databases}`",
            other.before.index
        ));
    }
}

/// The last flush of a selected database, and those within `lookback` before it. The newest batch
/// comes first, but within a batch the oldest flush: no index could name it otherwise.
fn recent(
    target: &Target<'_>,
    selection: &Selection,
    lookback: Duration,
) -> Result<Vec<Flush>, DoctorError> {
    let lookback_ms = i64::try_from(lookback.as_millis()).unwrap_or(i64::MAX);
    let clock = WallClock::of(target.timeline, target.interrupt)?;
    let bases = target.timeline.bases()?;
    let (last_index, mut until_ms) = match target.options.until {
        Until::Index(index) => {
            let next_base = bases.iter().find(|base| base.index >= index);
            (index, next_base.map(|base| base.time_ms))
        }
        Until::TimeMs(time_ms) => (u64::MAX, Some(time_ms)),
        Until::End => (u64::MAX, None),
    };
    // A flush is usually recent, so the log is searched backwards, base by base.
    let starts = bases
        .iter()
        .rev()
        .map(|base| Some(base.time_ms.saturating_add(1)));
    let mut flushes: Vec<Flush> = Vec::new();
    for since_ms in starts.chain([None]) {
        if until_ms.is_some() && since_ms > until_ms {
            continue;
        }
        let mut search = Search::default();
        let window = Window { since_ms, until_ms };
        let searched = history::visit(
            target.timeline,
            &Filter::default(),
            window,
            target.interrupt,
            &mut |change| {
                if change.index <= last_index {
                    search.add(change, selection, clock);
                }
                Ok(())
            },
        )?;
        flushes.append(&mut search.found);
        flushes.sort_by_key(|flush| Reverse(flush.before.index));
        let last = flushes
            .first()
            .map(|it| (it.before.index, it.before.time_ms));
        let may_hide_it =
            |gap: &u64| last.is_none_or(|(index, _)| index < *gap && index < last_index);
        if let Some(gap) = searched.last_gap().filter(may_hide_it) {
            return Err(failed(
                target,
                format!(
                    "the last flush may be in the gap that begins at index {gap}; use another \
                 node's directory, or choose the state with `history` and --to-index"
                ),
            ));
        }
        if let Some((_, time_ms)) = last {
            let earliest_ms = time_ms.saturating_sub(lookback_ms);
            let gap = searched.last_gap().filter(|gap| *gap <= last_index);
            flushes.retain(|it| it.before.time_ms >= earliest_ms && Some(it.before.index) > gap);
            if since_ms <= Some(earliest_ms) || gap.is_some() {
                break;
            }
        }
        until_ms = since_ms.map(|since_ms| since_ms - 1);
    }
    Ok(flushes)
}

pub(super) fn failed(target: &Target<'_>, what: String) -> DoctorError {
    let path = target.timeline.location().to_path_buf();
    DoctorError::NothingDone { path, what }
}

/// Collects the flushes among consecutive changes.
#[derive(Default)]
struct Search {
    found: Vec<Flush>,
    /// The current batch. Its changes since the last flush are still in `effects`.
    batch: BatchStart,
    effects: Effects,
    follows_flush: bool,
}

impl Search {
    fn add(&mut self, change: &Change<'_>, selection: &Selection, clock: &WallClock) {
        if self.batch.index != change.index {
            self.batch = BatchStart {
                index: change.index,
                time_ms: change.time_ms,
                ..BatchStart::default()
            };
            self.effects.take();
            self.follows_flush = false;
        }
        let name = change.words.first().copied().unwrap_or_default();
        let database = (!name.eq_ignore_ascii_case(b"flushall")).then_some(change.database.into());
        let is_found = is_flush(name) && database.is_none_or(|it| selection.wants_database(it));
        if is_found {
            self.add_flush(database, clock.wall_ms(change.time_ms));
        }
        self.follows_flush = is_found;
        self.effects
            .push(DatabaseIndex(change.database), change.words);
        self.batch.changes_count += 1;
    }

    fn add_flush(&mut self, database: Option<u64>, wall_ms: i64) {
        let databases = database.map(|database| vec![database]);
        if let Some(last) = self.found.last_mut().filter(|_| self.follows_flush) {
            let both = last.databases.take().zip(databases);
            last.databases = both.map(|(earlier, later)| [earlier, later].concat());
            return;
        }
        // A copy, because the buffer is much larger than the effects.
        self.batch.bodies.push(self.effects.take().to_vec().into());
        self.found.push(Flush {
            before: self.batch.clone(),
            wall_ms,
            databases,
            earlier: Vec::new(),
        });
    }
}

impl Flush {
    pub(crate) const fn index(&self) -> u64 {
        self.before.index
    }

    fn empties(&self, database: u64) -> bool {
        self.databases
            .as_ref()
            .is_none_or(|all| all.contains(&database))
    }

    /// The oldest of the earlier flushes of each set of databases, with what it removed of `selection`.
    pub(super) fn earlier_of(&self, selection: &Selection) -> Vec<(&Self, Selection)> {
        let mut found: Vec<(&Self, Selection)> = Vec::new();
        for flush in self.earlier.iter().rev() {
            let mut removed = flush.removed_of(selection);
            removed.databases.retain(|it| selection.wants_database(*it));
            let is_disjoint = flush.databases.is_some() && removed.databases.is_empty();
            if !is_disjoint && found.iter().all(|(_, other)| *other != removed) {
                found.push((flush, removed));
            }
        }
        found
    }

    /// The part of the selection that this flush removed. It was found with that selection, so it
    /// names only selected databases.
    pub(crate) fn removed_of(&self, selection: &Selection) -> Selection {
        let databases = self.databases.as_ref().unwrap_or(&selection.databases);
        Selection {
            databases: databases.clone(),
            ..selection.clone()
        }
    }
}

impl fmt::Display for Flush {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (index, time) = (self.before.index, utc_text(self.wall_ms));
        write!(f, "the flush at index {index}, {time}")?;
        let Some(databases) = &self.databases else {
            return write!(f, " (FLUSHALL)");
        };
        let numbers: Vec<String> = databases.iter().map(u64::to_string).collect();
        write!(f, " (FLUSHDB in db {})", numbers.join(", "))
    }
}
