//! Rebuilds a state: loads the newest intact base from before the target, and replays the log after
//! it. If the target cannot be reached, the error names what can.

use super::replay::{ReplayEnd, Replayer, Tail};
use super::report::{Restored, Snapshot};
use super::scope::Scope;
use super::state::State;
use super::{OnDamage, RestoreOptions, Until};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::inputs::timeline::ranges::outline;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{Base, Timeline};

/// How often to start again when a running node has removed what was being read.
const RESTARTS_MAX: usize = 8;

/// Rebuilds what `options` asks for.
///
/// # Errors
/// If there is no usable snapshot or log, or the target is unreachable and `options` allows no
/// earlier state.
pub(super) fn reach(
    timeline: &dyn Timeline,
    options: &RestoreOptions,
    scope: &Scope,
    tail: Tail,
    interrupt: &Interrupt,
) -> Result<(State, Restored), DoctorError> {
    let failed = |what| DoctorError::NothingDone {
        path: timeline.location().to_path_buf(),
        what,
    };
    let is_repair = options.on_damage == OnDamage::KeepWhatIsBefore;
    if is_repair && timeline.is_live() {
        let what = "a server has this log open; stop it, or work on a copy";
        return Err(failed(what.to_owned()));
    }
    let mut rebuild = Rebuild {
        timeline,
        options: options.clone(),
        scope,
        tail,
        interrupt,
        damaged: Vec::new(),
    };
    let (state, mut restored, end) = rebuild.run()?;
    if state.is_partial() && restored.is_complete() {
        let index = state.index;
        let what = format!(
            "at index {index} an import or a full sync was in progress, so the cluster had only a part of its data"
        );
        if tail == Tail::Committed {
            let advice = format!(
                "choose another time, or restore that partial data with `--to-index {index}`"
            );
            return Err(failed(format!("{what}; {advice}")));
        }
        restored.notes.push(what);
    }
    if restored.is_complete() || (is_repair && restored.last_index > 0) {
        return Ok((state, restored));
    }
    drop(state);
    if let ReplayEnd::Diverged { .. } = end {
        return Err(failed(restored.why_incomplete()));
    }
    let mut reasons = restored.missing;
    reasons.extend(restored.notes);
    let failed_at = restored.last_index.saturating_add(1);
    reasons.push(outline(timeline, &rebuild.damaged, failed_at, interrupt)?.summary());
    if options.until == Until::End && restored.last_index > 0 {
        reasons.push("`--to-index` or `repair` writes an earlier state".to_owned());
    }
    Err(failed(reasons.join("; ")))
}

struct Rebuild<'r> {
    timeline: &'r dyn Timeline,
    options: RestoreOptions,
    scope: &'r Scope,
    tail: Tail,
    interrupt: &'r Interrupt,
    /// The bases that could not be loaded.
    damaged: Vec<Base>,
}

type Attempt = (State, Restored, ReplayEnd);

impl Rebuild<'_> {
    /// Gets as close to the target as possible.
    fn run(&mut self) -> Result<Attempt, DoctorError> {
        let horizon = match self.options.until {
            Until::Index(index) => index,
            Until::TimeMs(_) | Until::End => self.timeline.horizon(self.interrupt)?,
        };
        let mut bases = self.bases()?;
        for _ in 0..RESTARTS_MAX {
            let attempt = self.attempt(&bases, horizon)?;
            if !matches!(attempt.2, ReplayEnd::Broken(_)) {
                return Ok(attempt);
            }
            let before = std::mem::replace(&mut bases, self.bases()?);
            if before == bases {
                return Ok(attempt);
            }
        }
        self.attempt(&bases, horizon)
    }

    /// The bases that are not later than the target, oldest first.
    fn bases(&self) -> Result<Vec<Base>, DoctorError> {
        let mut bases = self.timeline.bases()?;
        bases.retain(|base| match self.options.until {
            Until::Index(index) => base.index <= index,
            Until::TimeMs(time_ms) => base.time_ms <= time_ms,
            Until::End => true,
        });
        Ok(bases)
    }

    fn attempt(&mut self, bases: &[Base], horizon: u64) -> Result<Attempt, DoctorError> {
        let mut restored = Restored {
            log_id: self.timeline.log_id(),
            notes: self.timeline.notes(),
            ..Restored::default()
        };
        let mut state = self.begin(bases, &mut restored)?;
        let mut replayer = Replayer {
            timeline: self.timeline,
            until: self.options.until,
            tail: self.tail,
            state: &mut state,
            restored: &mut restored,
            interrupt: self.interrupt,
        };
        let end = replayer.run(horizon)?;
        if let ReplayEnd::Diverged { index, why } = &end
            && self.options.on_damage == OnDamage::KeepWhatIsBefore
        {
            // A half-applied batch leaves an invalid state, so rebuild up to the previous entry.
            drop(state);
            self.options.until = Until::Index(index.saturating_sub(1));
            let mut again = self.run()?;
            again.1.missing.push(why.clone());
            return Ok(again);
        }
        restored.last_index = state.index;
        restored.missing.extend(self.shortfall(&end, &restored)?);
        if let (ReplayEnd::Exhausted, Until::TimeMs(time_ms)) = (&end, self.options.until)
            && restored.is_complete()
            && restored.time_ms < Some(time_ms)
        {
            let note = "this log has no change after the requested time, so its newest committed state is used";
            restored.notes.push(note.to_owned());
        }
        if !state.lineage.is_between_batches() {
            let note = "the last batch is incomplete and was omitted";
            restored.notes.push(note.to_owned());
        }
        Ok((state, restored, end))
    }

    /// Explains why a replay fell short of the target, if it did.
    fn shortfall(
        &self,
        end: &ReplayEnd,
        restored: &Restored,
    ) -> Result<Option<String>, DoctorError> {
        let unreachable = |time_ms, why: &str| {
            let wall_ms = WallClock::of(self.timeline, self.interrupt)?.wall_ms(time_ms);
            Ok::<_, DoctorError>(format!("cannot restore {}: {why}", utc_text(wall_ms)))
        };
        let has_nothing = restored.last_index == 0 && restored.snapshot.is_none();
        let is_too_early = has_nothing && self.damaged.is_empty();
        Ok(match (end, self.options.until) {
            (ReplayEnd::Diverged { why, .. }, _) => Some(why.clone()),
            // The last moment before a gap is part of the range that ends there.
            (_, Until::TimeMs(time_ms)) if restored.time_ms == Some(time_ms) => None,
            (ReplayEnd::Broken(_), Until::TimeMs(time_ms)) if is_too_early => Some(unreachable(
                time_ms,
                "the history does not reach back that far",
            )?),
            (ReplayEnd::Broken(why), Until::TimeMs(time_ms)) => Some(unreachable(time_ms, why)?),
            (ReplayEnd::Broken(why), Until::Index(index)) => {
                Some(format!("cannot restore index {index}: {why}"))
            }
            (ReplayEnd::Broken(why), _) => Some(why.clone()),
            (ReplayEnd::BeforeStart, Until::TimeMs(time_ms)) => {
                Some(unreachable(time_ms, "the log begins later")?)
            }
            (ReplayEnd::Exhausted, Until::Index(index)) => {
                Some(format!("the log does not reach index {index}"))
            }
            (ReplayEnd::Exhausted, Until::TimeMs(time_ms)) if !self.timeline.is_current() => {
                let why = "the copy of the log ends before that time, and the live log is missing";
                Some(unreachable(time_ms, why)?)
            }
            _ if has_nothing => Some("there is no snapshot and no log entry".to_owned()),
            _ => None,
        })
    }

    /// Loads the newest intact base, or else starts from nothing.
    fn begin(&mut self, bases: &[Base], restored: &mut Restored) -> Result<State, DoctorError> {
        let (bound, interrupt) = (self.options.bound, self.interrupt);
        for base in bases.iter().rev() {
            let Some(file) = self.timeline.fetch(base, interrupt)? else {
                continue;
            };
            let path = shown_path(&base.location);
            let mut loaded = State::load(&file, self.scope, bound, interrupt)?;
            if loaded.is_err() && file.was_removed() {
                continue;
            }
            if loaded.is_err()
                && self.options.on_damage == OnDamage::KeepWhatIsBefore
                && let Some(state) = State::load_corrected(&file, bound, interrupt)?
            {
                let note = format!("{path} was damaged and has been corrected from its checksum");
                restored.notes.push(note);
                loaded = Ok(state);
            }
            let what = match loaded {
                Ok(state) if state.index == base.index => {
                    restored.time_ms = Some(base.time_ms).filter(|time_ms| *time_ms > 0);
                    restored.snapshot = Some(Snapshot {
                        path: base.location.clone(),
                        index: base.index,
                    });
                    return Ok(state);
                }
                Ok(state) => format!("it holds the state as of index {}", state.index),
                Err(what) => what,
            };
            let note = format!("{path} is damaged and was skipped: {what}");
            restored.notes.push(note);
            self.damaged.push(base.clone());
        }
        Ok(State::empty(self.scope, bound, interrupt))
    }
}
