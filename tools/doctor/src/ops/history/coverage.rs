//! `Coverage`: which part of the log a listing has searched, and what is missing there.

use std::fmt::Write as _;

use holdfast_engine::purge::Purge;
use serde::Serialize;

use super::line::{Change, Format};
use crate::base::clock::utc_text;
use crate::base::outcome::Outcome;
use crate::base::report::FINDINGS_MAX;
use crate::inputs::aof::command_names::is_flush;
use crate::inputs::timeline::ranges::{Moment, Range};
use crate::inputs::timeline::wall_clock::WallClock;

/// The summary of a listing.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Coverage {
    /// How many changes were listed.
    changes: u64,
    /// The first and the last batch that were searched.
    searched: Option<Range>,
    gaps: Vec<Gap>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_purge: Option<LastPurge>,
    /// Why a time of the query is ambiguous. As text, this precedes the listing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
    /// The index of the last FLUSHALL or FLUSHDB that was listed.
    #[serde(skip)]
    last_flush: Option<u64>,
}

/// Entries whose changes are unknown.
#[derive(Debug, Serialize)]
struct Gap {
    first_index: u64,
    /// `None` if the log ends there.
    last_index: Option<u64>,
    damage: Option<String>,
}

/// The purge that has erased the earlier audit records.
#[derive(Debug, Serialize)]
pub(super) struct LastPurge {
    time: String,
    sender: Option<String>,
}

impl From<Purge> for LastPurge {
    fn from(Purge { time_ms, sender }: Purge) -> Self {
        let time = utc_text(time_ms);
        Self { time, sender }
    }
}

impl Coverage {
    pub(super) fn add_batch(&mut self, moment: Moment) {
        let earliest = self.searched.map_or(moment, |range| range.earliest);
        self.searched = Some(Range {
            earliest,
            latest: moment,
        });
    }

    pub(super) fn add_change(&mut self, change: &Change<'_>) {
        self.changes += 1;
        if change.author.is_none() && change.words.first().is_some_and(|name| is_flush(name)) {
            self.last_flush = Some(change.index);
        }
    }

    pub(super) fn add_gap(
        &mut self,
        first_index: u64,
        last_index: Option<u64>,
        damage: Option<String>,
    ) {
        // Entries before the start of the retained history are not a gap.
        let is_start = first_index == 1 && damage.is_none();
        if !is_start && self.gaps.len() < FINDINGS_MAX {
            self.gaps.push(Gap {
                first_index,
                last_index,
                damage,
            });
        }
    }

    /// Forgets the gaps so far, because a batch after them is still too early to be listed.
    pub(super) fn skip_gaps_before_start(&mut self) {
        if self.searched.is_none() {
            self.gaps.clear();
        }
    }

    pub(super) fn convert_to_wall_time(&mut self, clock: &WallClock) {
        if let Some(range) = &mut self.searched {
            range.convert_to_wall_time(clock);
        }
    }

    /// The first index of the last gap.
    pub(crate) fn last_gap(&self) -> Option<u64> {
        self.gaps.last().map(|gap| gap.first_index)
    }

    pub(crate) fn outcome(&self) -> Outcome {
        match self.gaps.iter().any(|gap| gap.damage.is_some()) {
            true => Outcome::Damaged,
            false => Outcome::Good,
        }
    }

    pub(crate) fn summary(&self, format: Format) -> String {
        if format == Format::Json {
            return serde_json::to_string(self).expect("a summary has no odd keys");
        }
        let mut text = match self.searched {
            Some(range) => format!("changes: {}; searched {range}", self.changes),
            None => "changes: 0; no committed write was found (check --since and --until; \
                     only the data directory has the newest writes)"
                .to_owned(),
        };
        if let Some(LastPurge { time, sender }) = &self.last_purge {
            let sender = sender.as_deref().unwrap_or("a client").escape_debug();
            let _ = write!(text, "\n{sender} purged the earlier records at {time}");
        }
        for gap in &self.gaps {
            let last = gap
                .last_index
                .map_or("the end".to_owned(), |last| last.to_string());
            let first = gap.first_index;
            let _ = write!(
                text,
                "\ngap: entries {first} to {last} are missing, so their changes are unknown"
            );
            if let Some(damage) = &gap.damage {
                let _ = write!(text, " ({damage})");
            }
        }
        if let Some(before) = self.last_flush.and_then(|index| index.checked_sub(1)) {
            let _ = write!(
                text,
                "\nthe state before the last flush: restore --to-index {before}, or --before-flush"
            );
        }
        text
    }
}
