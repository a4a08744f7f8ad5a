//! Replays the entries of a timeline on a state, up to a target.

use holdfast_engine::lineage::Verdict;
use holdfast_wal::Entry;

use super::Until;
use super::report::Restored;
use super::state::State;
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Severity, shown_path};
use crate::inputs::log::KIND_PROPOSAL;
use crate::inputs::newer;
use crate::inputs::timeline::batches::raises_level;
use crate::inputs::timeline::{CommitWait, Entries, Next, Timeline};

/// Which of a stopped node's last entries are replayed. For a running node, only committed ones
/// are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tail {
    Committed,
    /// All of them: the last surviving disk may have acknowledged writes that it never recorded as
    /// committed.
    Logged,
}

/// Why a replay stopped.
#[derive(Debug)]
pub(super) enum ReplayEnd {
    /// The target is reached.
    Reached,
    /// The target is before the log's first batch.
    BeforeStart,
    /// There are no more entries.
    Exhausted,
    /// The next entry is missing or damaged.
    Broken(String),
    /// An entry does not fit the state, which is now unusable.
    Diverged { index: u64, why: String },
}

/// One replay.
pub(super) struct Replayer<'r> {
    pub(super) timeline: &'r dyn Timeline,
    pub(super) until: Until,
    pub(super) tail: Tail,
    pub(super) state: &'r mut State,
    pub(super) restored: &'r mut Restored,
    pub(super) interrupt: &'r Interrupt,
}

impl Replayer<'_> {
    /// Replays up to the target. Without a target index it stops at `horizon`.
    pub(super) fn run(&mut self, horizon: u64) -> Result<ReplayEnd, DoctorError> {
        let (last, at_last) = match self.until {
            Until::Index(index) => (index, ReplayEnd::Reached),
            Until::TimeMs(_) | Until::End => (horizon, ReplayEnd::Exhausted),
        };
        if self.state.index >= last {
            return Ok(at_last);
        }
        let timeline = self.timeline;
        let mut entries = timeline.entries(self.state.index + 1)?;
        let end = self.replay(&mut *entries, last)?.unwrap_or(at_last);
        if !matches!(end, ReplayEnd::Broken(_)) {
            let findings = entries.take_findings().into_iter();
            for finding in findings.filter(|finding| finding.severity == Severity::Damage) {
                let (path, offset) = (shown_path(&finding.file), finding.offset);
                let note = format!("{path} is damaged at byte {offset}, but no log entry was lost");
                self.restored.notes.push(note);
            }
        }
        Ok(end)
    }

    /// `None` if it got to the index `last`.
    fn replay(
        &mut self,
        entries: &mut dyn Entries,
        last: u64,
    ) -> Result<Option<ReplayEnd>, DoctorError> {
        let mut wait = None;
        let progress = Progress::of_entries("Replaying", self.interrupt);
        while self.state.index < last {
            progress.at(self.state.index)?;
            let end = match entries.next(self.interrupt)? {
                Next::Entry(entry) => self.step(&entry)?,
                Next::Gap { resumes_at, damage } => {
                    let due = self.state.index + 1;
                    let cause = damage.map_or_else(String::new, |damage| format!(" ({damage})"));
                    Some(ReplayEnd::Broken(format!(
                        "entry {due} is missing; the next available one is {resumes_at}{cause}"
                    )))
                }
                Next::Damaged(what) => {
                    let why = format!("the log is damaged in its fsynced part: {what}");
                    return self.finish(entries, last, ReplayEnd::Broken(why));
                }
                Next::End if self.awaits_index() => {
                    let has_time = wait.get_or_insert_with(CommitWait::start).pause();
                    (!has_time).then_some(ReplayEnd::Exhausted)
                }
                Next::End => return self.finish(entries, last, ReplayEnd::Exhausted),
            };
            if end.is_some() {
                return Ok(end);
            }
        }
        Ok(None)
    }

    fn awaits_index(&self) -> bool {
        matches!(self.until, Until::Index(_)) && self.timeline.is_live()
    }

    /// Replays or omits the entries that are not recorded as committed, and says so.
    fn finish(
        &mut self,
        entries: &mut dyn Entries,
        last: u64,
        end: ReplayEnd,
    ) -> Result<Option<ReplayEnd>, DoctorError> {
        let mut uncommitted = entries.take_uncommitted();
        uncommitted.retain(|entry| entry.index <= last);
        let (first, Some(logged)) = (self.state.index + 1, uncommitted.last()) else {
            return Ok(Some(end));
        };
        let (logged, is_live) = (logged.index, self.timeline.is_live());
        let doubt = format!("entries {first} to {logged} are not recorded as committed");
        if is_live || self.tail == Tail::Committed {
            self.restored.notes.push(match is_live {
                true => format!("{doubt}, and were omitted"),
                false => format!("{doubt}, and were omitted; `--to-index {logged}` includes them"),
            });
            return Ok(Some(end));
        }
        let note = format!("{doubt}, so other nodes may have different ones");
        self.restored.notes.push(note);
        for entry in &uncommitted {
            if let Some(end) = self.step(entry)? {
                return Ok(Some(end));
            }
        }
        Ok((self.state.index < last).then_some(end))
    }

    /// Executes an entry, unless the replay ends there.
    fn step(&mut self, entry: &Entry) -> Result<Option<ReplayEnd>, DoctorError> {
        self.interrupt.check()?;
        newer::check_entry(self.timeline.location(), entry)?;
        let index = entry.index;
        let diverged = |why: String| {
            let why = format!("entry {index} cannot be executed: {why}");
            Ok(Some(ReplayEnd::Diverged { index, why }))
        };
        if entry.kind.0 == KIND_PROPOSAL {
            match self.state.lineage.judge(&entry.payload) {
                Err(error) => return diverged(error.to_string()),
                Ok(Verdict::Void(_)) => self.restored.void += 1,
                Ok(Verdict::Incomplete) => {}
                Ok(Verdict::Valid { time_ms, body, .. }) => {
                    let body = body.joined();
                    if matches!(self.until, Until::TimeMs(last) if time_ms > last) {
                        return Ok(Some(self.end_before(&body)));
                    }
                    match self.state.execute(&body, time_ms) {
                        Err(DoctorError::Diverged(error)) => return diverged(error.to_string()),
                        count => self.restored.effects += count?,
                    }
                    self.restored.batches += 1;
                    self.restored.time_ms = self.restored.time_ms.max(Some(time_ms));
                }
            }
        }
        self.state.index = index;
        if self.state.lineage.is_between_batches() {
            self.state.boundary = (index, self.state.lineage.last());
        }
        Ok(None)
    }

    /// How a replay ends before a batch that is later than the target. A new node logs its format
    /// level as it starts, so an earlier target is older than the node. Release 0.1.0 logged nothing
    /// until the first write, and was empty before it.
    fn end_before(&self, body: &[u8]) -> ReplayEnd {
        match self.restored.time_ms.is_none() && raises_level(body) {
            true => ReplayEnd::BeforeStart,
            false => ReplayEnd::Reached,
        }
    }
}
