//! `Coverage`: which part of the log a listing has searched, and what is missing there.

use std::fmt::{self, Write as _};
use std::path::Path;

use holdfast_engine::purge::Purge;
use serde::Serialize;

use super::line::{Change, Format};
use crate::base::clock::utc_text;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::report::{FINDINGS_MAX, shown_path};
use crate::inputs::aof::command_names::is_flush;
use crate::inputs::timeline::ranges::{Moment, Range};
use crate::inputs::timeline::wall_clock::WallClock;

/// The summary of a listing.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Coverage {
    /// How many changes were listed.
    pub(super) changes: u64,
    /// The first and the last batch that were searched.
    searched: Option<Range>,
    /// The same for each generation of a backup, if several were read. Each has its own indexes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    generations: Vec<Searched>,
    gaps: Vec<Gap>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_purge: Option<LastPurge>,
    /// Why a time of the query is ambiguous. As text, this precedes the listing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warning: Option<String>,
    /// Whether the query begins at a time that the history does not reach back to.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    begins_too_early: bool,
    /// How the times of the query were understood. As text, this precedes the listing too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) times: Vec<String>,
    /// The index of the last FLUSHALL or FLUSHDB that was listed.
    #[serde(skip)]
    last_flush: Option<u64>,
    /// Whether entries before the first batch that was searched are gone.
    #[serde(skip)]
    lacks_start: bool,
}

#[derive(Debug, Serialize)]
struct Searched {
    generation: String,
    searched: Range,
}

/// Entries whose changes are unknown.
#[derive(Debug, Default, Serialize)]
struct Gap {
    first_index: u64,
    /// `None` if the log ends there.
    last_index: Option<u64>,
    damage: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    generation: Option<String>,
    /// Set if the generation ends there, although its database may have gone on.
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<String>,
}

impl fmt::Display for Gap {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(generation) = &self.generation {
            write!(out, "{generation}: ")?;
        }
        if let Some(end) = &self.end {
            return out.write_str(end);
        }
        let last = (self.last_index).map_or("the end".to_owned(), |last| last.to_string());
        let first = self.first_index;
        write!(
            out,
            "entries {first} to {last} are missing, so their changes are unknown"
        )?;
        self.damage.iter().try_for_each(|it| write!(out, " ({it})"))
    }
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
        self.lacks_start |= is_start;
        if !is_start && self.gaps.len() < FINDINGS_MAX {
            self.gaps.push(Gap {
                first_index,
                last_index,
                damage,
                ..Gap::default()
            });
        }
    }

    /// Adds what was searched in a generation of a backup.
    pub(super) fn add_generation(&mut self, path: &Path, own: Self) {
        let generation = shown_path(path);
        self.changes += own.changes;
        self.begins_too_early |= own.begins_too_early && self.generations.is_empty();
        self.warning = self.warning.take().or(own.warning);
        self.gaps.extend(own.gaps.into_iter().map(|gap| Gap {
            generation: Some(generation.clone()),
            ..gap
        }));
        if let Some(searched) = own.searched {
            self.add_batch(searched.earliest);
            self.add_batch(searched.latest);
            self.generations.push(Searched {
                generation,
                searched,
            });
        }
    }

    pub(super) fn add_unreadable_generation(&mut self, path: &Path, why: String) {
        self.gaps.push(Gap {
            first_index: 1,
            damage: Some(why),
            generation: Some(shown_path(path)),
            ..Gap::default()
        });
    }

    /// `resumes_ms` is the time at which a later generation begins, if one does.
    pub(super) fn add_end_of_generation(
        &mut self,
        path: &Path,
        last_ms: Option<i64>,
        resumes_ms: Option<i64>,
    ) {
        let end = match last_ms.zip(resumes_ms) {
            Some((last_ms, resumes_ms)) => format!(
                "it ends at {} and the next generation begins at {}; any records in between were not backed up",
                utc_text(last_ms),
                utc_text(resumes_ms)
            ),
            None => "its first upload is unfinished, so it may lack records".to_owned(),
        };
        let generation = shown_path(path);
        let searched = self
            .generations
            .last()
            .filter(|it| it.generation == generation);
        self.gaps.push(Gap {
            first_index: searched.map_or(1, |it| it.searched.latest.index.saturating_add(1)),
            generation: Some(generation),
            end: Some(end),
            ..Gap::default()
        });
    }

    /// Forgets the gaps so far, because a batch after them is still too early to be listed.
    pub(super) fn skip_gaps_before_start(&mut self) {
        if self.searched.is_none() {
            self.gaps.clear();
            self.lacks_start = false;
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

    /// Records that the query has a first time. Without one, it asks only for what is kept.
    pub(super) const fn note_since(&mut self) {
        self.begins_too_early = self.lacks_start;
    }

    /// The summary names what is missing, because it may have to be JSON.
    pub(crate) fn shortfall(&self) -> Shortfall {
        Shortfall::from(match self.gaps.is_empty() && !self.begins_too_early {
            true => Outcome::Good,
            false => Outcome::Damaged,
        })
    }

    pub(crate) fn summary(&self, format: Format) -> String {
        if format == Format::Json {
            return serde_json::to_string(self).expect("a summary has no odd keys");
        }
        let mut text = match self.searched {
            Some(_) if !self.generations.is_empty() => format!("changes: {}", self.changes),
            Some(range) => format!("changes: {}; searched {range}", self.changes),
            None => "changes: 0; no committed write was found (check --since and --until; \
                     only the data directory has the newest writes)"
                .to_owned(),
        };
        for it in &self.generations {
            let _ = write!(text, "\nsearched {} {}", it.generation, it.searched);
        }
        if let Some(LastPurge { time, sender }) = &self.last_purge {
            let sender = sender.as_deref().unwrap_or("a client").escape_debug();
            let _ = write!(text, "\n{sender} purged the earlier records at {time}");
        }
        if self.begins_too_early {
            text +=
                "\ngap: the history does not reach back to --since, so earlier changes are unknown";
        }
        for gap in &self.gaps {
            let _ = write!(text, "\ngap: {gap}");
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
