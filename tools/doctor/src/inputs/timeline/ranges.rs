//! Finds the moments of a timeline that can be restored.
//!
//! A range begins with a base, or with the empty state before entry 1, and lasts as long as the
//! committed entries after it are consecutive.

use std::fmt;

use holdfast_engine::batch::BatchId;
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_wal::Entry;
use serde::ser::{Serialize, SerializeStruct as _, Serializer};

use super::wall_clock::WallClock;
use super::{Base, Next, Timeline};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::Finding;
use crate::inputs::log::KIND_PROPOSAL;

/// A point in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Moment {
    pub(crate) index: u64,
    /// The time there, in Unix milliseconds. `None` before the first batch.
    pub(crate) time_ms: Option<i64>,
}

/// Every moment from `earliest` to `latest` can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub(crate) struct Range {
    pub(crate) earliest: Moment,
    pub(crate) latest: Moment,
}

impl Range {
    /// Turns the log's times into wall times, for output.
    pub(crate) fn convert_to_wall_time(&mut self, clock: &WallClock) {
        for moment in [&mut self.earliest, &mut self.latest] {
            moment.time_ms = moment.time_ms.map(|time_ms| clock.wall_ms(time_ms));
        }
    }
}

/// The restorable ranges, as `check` reports them.
#[derive(Debug, serde::Serialize)]
pub(crate) struct Restorable {
    earliest: Option<Moment>,
    latest: Option<Moment>,
    ranges: Vec<Range>,
}

impl From<Vec<Range>> for Restorable {
    fn from(ranges: Vec<Range>) -> Self {
        Self {
            earliest: ranges.first().map(|range| range.earliest),
            latest: ranges.last().map(|range| range.latest),
            ranges,
        }
    }
}

impl Restorable {
    pub(crate) const fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }
}

impl fmt::Display for Restorable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(earliest), Some(latest)) = (self.earliest, self.latest) else {
            return writeln!(f, "nothing can be restored");
        };
        writeln!(f, "earliest restorable moment: {earliest}")?;
        writeln!(f, "latest restorable moment: {latest}")?;
        if latest.time_ms.is_some() && earliest.time_ms > latest.time_ms {
            writeln!(f, "the leader's clock was set back between these moments")?;
        }
        if self.ranges.len() > 1 {
            writeln!(f, "the history has gaps; these ranges can be restored:")?;
            for range in &self.ranges {
                writeln!(f, "  {range}")?;
            }
        }
        Ok(())
    }
}

/// The result of reading a whole timeline.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// Oldest first, in wall time.
    pub(crate) ranges: Vec<Range>,
    /// The first and last index of the entries after the last range, which have no usable base.
    pub(crate) without_base: Option<(u64, u64)>,
    /// The damage in the log.
    pub(crate) findings: Vec<Finding>,
}

/// Reads all entries of a timeline. The `damaged` bases begin no range.
pub(crate) fn survey(
    timeline: &dyn Timeline,
    damaged: &[Base],
    interrupt: &Interrupt,
) -> Result<Survey, DoctorError> {
    walk(timeline, damaged, None, interrupt)
}

/// Like `survey`, but skips from base to base where no entry seems to be missing, so it can
/// overlook damage. It never skips the entry `doubtful`.
pub(crate) fn outline(
    timeline: &dyn Timeline,
    damaged: &[Base],
    doubtful: u64,
    interrupt: &Interrupt,
) -> Result<Survey, DoctorError> {
    walk(timeline, damaged, Some(doubtful), interrupt)
}

fn walk(
    timeline: &dyn Timeline,
    damaged: &[Base],
    doubtful: Option<u64>,
    interrupt: &Interrupt,
) -> Result<Survey, DoctorError> {
    let horizon = timeline.horizon(interrupt)?;
    let mut walk = Walk {
        timeline,
        damaged,
        interrupt,
        survey: Survey::default(),
        lineage: Lineage::default(),
        next_index: 1,
        next_base: None,
        read_through: 0,
    };
    let mut entries = timeline.entries(1)?;
    walk.begin_ranges_before(1)?;
    let progress = Progress::of_entries("Reading the history", interrupt);
    while walk.next_index <= horizon {
        progress.at(walk.next_index)?;
        if let Some(doubtful) = doubtful
            && walk.skip(doubtful)?
        {
            entries = timeline.entries(walk.next_index)?;
            continue;
        }
        match entries.next(interrupt)? {
            Next::Entry(entry) => walk.add(&entry)?,
            Next::Gap { resumes_at, .. } => walk.begin_ranges_before(resumes_at)?,
            Next::End | Next::Damaged(_) => break,
        }
    }
    // A running node may have saved a snapshot after the horizon. That does not indicate a gap.
    walk.begin_ranges_before(match walk.next_index > horizon {
        true if !walk.survey.ranges.is_empty() => walk.next_index,
        _ => u64::MAX,
    })?;
    walk.survey.findings = entries.take_findings();
    for range in &mut walk.survey.ranges {
        range.convert_to_wall_time(WallClock::of(timeline, interrupt)?);
    }
    Ok(walk.survey)
}

impl Survey {
    /// The ranges in one line, for errors.
    pub(crate) fn summary(&self) -> String {
        let ranges: Vec<String> = self.ranges.iter().map(Range::to_string).collect();
        match (ranges.is_empty(), self.without_base) {
            (false, _) => format!("restorable: {}", ranges.join(", and ")),
            (true, None) => "nothing can be restored".to_owned(),
            (true, Some((first, last))) => {
                format!("nothing can be restored: {}", needs_snapshot(first, last))
            }
        }
    }
}

/// The advice for entries that have no usable base.
pub(crate) fn needs_snapshot(first: u64, last: u64) -> String {
    format!(
        "entries {first} to {last} need a snapshot at index {} or later; give one with --snapshot, or give the data directory with --archive",
        first.saturating_sub(1)
    )
}

struct Walk<'t> {
    timeline: &'t dyn Timeline,
    damaged: &'t [Base],
    interrupt: &'t Interrupt,
    survey: Survey,
    /// The batch chain at the end of the last range.
    lineage: Lineage,
    next_index: u64,
    /// The index of the first base that has not been considered.
    next_base: Option<u64>,
    /// Nothing up to this index may be skipped.
    read_through: u64,
}

impl Walk<'_> {
    fn add(&mut self, entry: &Entry) -> Result<(), DoctorError> {
        let index = entry.index;
        if index == 1 && self.survey.ranges.is_empty() {
            self.begin(0, None, BatchId::default());
        }
        self.next_index = index.saturating_add(1);
        let range = self.survey.ranges.last_mut();
        let Some(range) = range.filter(|range| range.latest.index.saturating_add(1) == index)
        else {
            let first = self.survey.without_base.map_or(index, |(first, _)| first);
            self.survey.without_base = Some((first, index));
            return match self.next_base.is_some_and(|base| base <= index) {
                true => self.begin_ranges_before(self.next_index),
                false => Ok(()),
            };
        };
        range.latest.index = index;
        // Index 0 is not a valid restore target.
        range.earliest.index = range.earliest.index.max(1);
        if entry.kind.0 == KIND_PROPOSAL
            && let Ok(Verdict::Valid { time_ms, .. }) = self.lineage.judge(&entry.payload)
        {
            range.earliest.time_ms.get_or_insert(time_ms);
            range.latest.time_ms = range.latest.time_ms.max(Some(time_ms));
        }
        Ok(())
    }

    /// Extends the last range to the next base without reading the entries, if that seems safe.
    fn skip(&mut self, doubtful: u64) -> Result<bool, DoctorError> {
        let first = self.next_index;
        // A range from entry 1 gets its earliest time from its first batch.
        let is_open = |range: &&mut Range| {
            range.latest.index.saturating_add(1) == first && range.earliest.time_ms.is_some()
        };
        let range = self.survey.ranges.last_mut().filter(is_open);
        let Some(range) = range.filter(|_| first > self.read_through) else {
            return Ok(false);
        };
        let mut bases = self.timeline.bases()?.into_iter();
        let Some(base) = bases.find(|base| base.index >= first) else {
            self.read_through = u64::MAX;
            return Ok(false);
        };
        self.read_through = base.index;
        let indexes = first..=base.index;
        if indexes.contains(&doubtful) || !self.timeline.seems_complete(indexes, self.interrupt)? {
            return Ok(false);
        }
        let Some(batch) = self.timeline.last_batch(&base, self.interrupt)? else {
            return Ok(false);
        };
        range.latest = Moment {
            index: base.index,
            time_ms: Some(base.time_ms),
        };
        self.lineage = Lineage::from(batch);
        self.next_index = base.index.saturating_add(1);
        Ok(true)
    }

    /// Begins a range at each base before `index` that no range covers.
    fn begin_ranges_before(&mut self, index: u64) -> Result<(), DoctorError> {
        self.next_index = index;
        let bases = self.timeline.bases()?;
        self.next_base = bases.iter().map(|base| base.index).find(|at| *at >= index);
        for base in bases {
            let covered = self.survey.ranges.last().map(|range| range.latest.index);
            if base.index < index
                && Some(base.index) > covered
                && !self.damaged.contains(&base)
                && let Some(batch) = self.timeline.last_batch(&base, self.interrupt)?
            {
                let time_ms = Some(base.time_ms).filter(|time_ms| *time_ms > 0);
                self.begin(base.index, time_ms, batch);
            }
        }
        Ok(())
    }

    fn begin(&mut self, index: u64, time_ms: Option<i64>, batch: BatchId) {
        let moment = Moment { index, time_ms };
        self.survey.ranges.push(Range {
            earliest: moment,
            latest: moment,
        });
        self.survey.without_base = None;
        self.lineage = Lineage::from(batch);
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.time_ms {
            Some(time_ms) => write!(f, "{} (index {})", utc_text(time_ms), self.index),
            None => write!(f, "index {}", self.index),
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.earliest == self.latest {
            true => write!(f, "exactly {}", self.latest),
            false => write!(f, "from {} to {}", self.earliest, self.latest),
        }
    }
}

impl Serialize for Moment {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut moment = serializer.serialize_struct("Moment", 3)?;
        moment.serialize_field("index", &self.index)?;
        moment.serialize_field("time_ms", &self.time_ms)?;
        moment.serialize_field("time", &self.time_ms.map(utc_text))?;
        moment.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_that_ends_before_it_begins_blames_the_clock() {
        for (latest_ms, want) in [(Some(1), true), (Some(2), false), (None, false)] {
            let range = Range {
                earliest: Moment {
                    index: 1,
                    time_ms: Some(2),
                },
                latest: Moment {
                    index: 9,
                    time_ms: latest_ms,
                },
            };
            let text = Restorable::from(vec![range]).to_string();
            assert_eq!(text.contains("clock was set back"), want, "{text}");
        }
    }
}
