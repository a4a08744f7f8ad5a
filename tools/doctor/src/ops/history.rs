//! Lists the committed changes of a timeline, in order and in bounded memory.
//!
//! | file | job |
//! |---|---|
//! | `filter` | which changes are listed |
//! | `author` | who has sent an administrative command |
//! | `line` | one change as text or JSON |
//! | `coverage` | which part of the log was searched, and its gaps |
//! | `generations` | the audit records of all generations of a backup |

mod author;
mod coverage;
mod filter;
mod generations;
mod line;

use std::io::Write;
use std::path::Path;

use holdfast_engine::batch::BatchId;
use holdfast_engine::lineage::Verdict;
use holdfast_engine::purge::Purge;
use holdfast_engine::state::Kind;
use holdfast_files::leading_fields;
use holdfast_wal::Entry;

use self::author::Author;
pub(crate) use self::coverage::Coverage;
pub(crate) use self::filter::Filter;
pub(crate) use self::line::{Change, Format, Length};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::stdio::{OUTPUT, note};
use crate::inputs::backup::is_backup;
use crate::inputs::backup::store::Access;
use crate::inputs::log::KIND_PROPOSAL;
use crate::inputs::newer;
use crate::inputs::timeline::batches::{Chain, for_each_change, for_each_effect};
use crate::inputs::timeline::ranges::Moment;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{self, Base, Next, Timeline};

/// What to list, and how.
#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) filter: Filter,
    /// In wall time.
    pub(crate) window: Window,
    pub(crate) format: Format,
    pub(crate) length: Length,
}

/// The first and the last millisecond of the wanted changes, both included.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) since_ms: Option<i64>,
    pub(crate) until_ms: Option<i64>,
}

impl Window {
    fn overlaps(self, first_ms: i64, last_ms: i64) -> bool {
        self.since_ms.is_none_or(|since| since <= last_ms)
            && self.until_ms.is_none_or(|until| first_ms <= until)
    }
}

type Visitor<'v> = &'v mut dyn FnMut(&Change<'_>) -> Result<(), DoctorError>;

/// Writes one line for each change that `query` selects.
///
/// # Errors
/// If the input cannot be read, or `out` cannot be written.
pub(crate) fn list(
    input: &Path,
    archive: Option<&Path>,
    access: &Access,
    query: &Query,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Coverage, DoctorError> {
    let mut write = |change: &Change<'_>| {
        writeln!(out, "{}", change.line(query.format, query.length))
            .map_err(DoctorError::io("write to", OUTPUT.as_ref()))
    };
    if query.filter.is_audit && archive.is_none() && is_backup(input) {
        let all = generations::at(input, access)?;
        if !all.is_empty() {
            return generations::search_all(&all, query, interrupt, &mut write);
        }
    }
    let timeline = timeline::open(input, query.window.until_ms, archive, &[], access)?;
    search(&*timeline, query, interrupt, &mut write)
}

/// Like `visit`, but all times are wall times.
fn search(
    timeline: &dyn Timeline,
    query: &Query,
    interrupt: &Interrupt,
    visitor: Visitor<'_>,
) -> Result<Coverage, DoctorError> {
    let clock = WallClock::of(timeline, interrupt)?;
    let Window { since_ms, until_ms } = query.window;
    let mut limits = since_ms.into_iter().chain(until_ms);
    let doubt = limits.find_map(|time_ms| clock.doubt(time_ms));
    let warning =
        doubt.map(|doubt| format!("{doubt}; the list covers every possible meaning of that time"));
    if let (Some(warning), Format::Text) = (&warning, query.format) {
        note(warning);
    }
    let window = Window {
        since_ms: since_ms.map(|since| clock.first_log_ms(since)),
        until_ms: until_ms.map(|until| clock.last_log_ms(until)),
    };
    let mut coverage = visit(timeline, &query.filter, window, interrupt, &mut |change| {
        let time_ms = clock.wall_ms(change.time_ms);
        visitor(&Change { time_ms, ..*change })
    })?;
    coverage.warning = warning;
    if since_ms.is_some() {
        coverage.note_since();
    }
    coverage.convert_to_wall_time(clock);
    // A purge does not reach backups, whose bases would have to be downloaded.
    if query.filter.is_audit && timeline.is_current() {
        coverage.last_purge = last_purge(timeline, interrupt)?.map(Into::into);
    }
    Ok(coverage)
}

fn last_purge(
    timeline: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<Option<Purge>, DoctorError> {
    let Some(base) = timeline.bases()?.pop() else {
        return Ok(None);
    };
    Ok(timeline.fetch(&base, interrupt)?.and_then(|file| {
        let [field] = leading_fields(file.path(), [Kind::LastPurge.field().as_bytes()]);
        Purge::parse(&field?)
    }))
}

/// Calls `visitor` for each selected change. `window` is in the log's time.
///
/// # Errors
/// If the timeline cannot be read, or `visitor` fails.
pub(crate) fn visit(
    timeline: &dyn Timeline,
    filter: &Filter,
    window: Window,
    interrupt: &Interrupt,
    visitor: Visitor<'_>,
) -> Result<Coverage, DoctorError> {
    let horizon = timeline.horizon(interrupt)?;
    let is_earlier = |base: &Base| window.since_ms.is_some_and(|since| base.time_ms < since);
    let start = timeline.bases()?.into_iter().rfind(is_earlier);
    let mut listing = Listing {
        timeline,
        filter,
        window,
        visitor,
        chain: Chain::default(),
        next_base: None,
        coverage: Coverage::default(),
    };
    let mut index = start.map_or(1, |base| base.index.saturating_add(1));
    let mut entries = timeline.entries(index)?;
    listing.resume_at(index)?;
    while index <= horizon {
        match entries.next(interrupt)? {
            Next::Entry(entry) => {
                if !listing.add(&entry, interrupt)? {
                    break;
                }
                index = entry.index.saturating_add(1);
            }
            Next::Gap { resumes_at, damage } => {
                let last = resumes_at.saturating_sub(1);
                listing.coverage.add_gap(index, Some(last), damage);
                index = resumes_at;
                listing.resume_at(index)?;
            }
            Next::Damaged(what) => {
                listing.coverage.add_gap(index, None, Some(what));
                break;
            }
            Next::End => break,
        }
    }
    Ok(listing.coverage)
}

struct Listing<'l> {
    timeline: &'l dyn Timeline,
    filter: &'l Filter,
    window: Window,
    visitor: Visitor<'l>,
    chain: Chain,
    /// The first base since the last gap. It tells which batch is the last valid one.
    next_base: Option<Base>,
    coverage: Coverage,
}

impl Listing<'_> {
    fn resume_at(&mut self, index: u64) -> Result<(), DoctorError> {
        self.chain = match index {
            1 => Chain::after(BatchId::default()),
            _ => Chain::default(),
        };
        let mut bases = self.timeline.bases()?.into_iter();
        self.next_base = bases.find(|base| base.index.saturating_add(1) >= index);
        Ok(())
    }

    /// Lists the changes in an entry. Returns false if it is later than the window.
    fn add(&mut self, entry: &Entry, interrupt: &Interrupt) -> Result<bool, DoctorError> {
        let index = entry.index;
        newer::check_entry(self.timeline.location(), entry)?;
        if let Some(base) = self.next_base.take_if(|base| base.index < index)
            && let Some(batch) = self.timeline.last_batch(&base, interrupt)?
        {
            self.chain = Chain::after(batch);
        }
        if entry.kind.0 != KIND_PROPOSAL {
            return Ok(true);
        }
        let (time_ms, body) = match self.chain.judge(&entry.payload) {
            Ok(Verdict::Valid { time_ms, body, .. }) => (time_ms, body.joined()),
            Ok(Verdict::Incomplete | Verdict::Void(_)) => return Ok(true),
            Err(error) => {
                let damage = Some(error.to_string());
                self.coverage.add_gap(index, Some(index), damage);
                return Ok(true);
            }
        };
        if self.window.until_ms.is_some_and(|until| time_ms > until) {
            return Ok(false);
        }
        if self.window.since_ms.is_some_and(|since| time_ms < since) {
            self.coverage.skip_gaps_before_start();
            return Ok(true);
        }
        self.coverage.add_batch(Moment {
            index,
            time_ms: Some(time_ms),
        });
        self.list(index, time_ms, &body)?;
        Ok(true)
    }

    fn list(&mut self, index: u64, time_ms: i64, body: &[u8]) -> Result<(), DoctorError> {
        let (filter, coverage, visitor) = (self.filter, &mut self.coverage, &mut *self.visitor);
        let mut list = |change: Change<'_>| {
            coverage.add_change(&change);
            visitor(&change)
        };
        let blank = Change {
            index,
            time_ms,
            database: 0,
            words: &[],
            keys: &[],
            author: None,
        };
        let is_intact = if filter.is_audit {
            for_each_effect(body, &mut |_, effect| match Author::split(effect) {
                Some((author, database, words)) if filter.wants_user(author.user) => list(Change {
                    database,
                    words,
                    author: Some(author),
                    ..blank
                }),
                _ => Ok(()),
            })
        } else {
            for_each_change(body, &mut |database, words| match &filter
                .select(database.into(), words)
            {
                Some(keys) => list(Change {
                    database,
                    words,
                    keys,
                    ..blank
                }),
                None => Ok(()),
            })
        };
        if !is_intact? {
            let damage = Some("its effects are malformed".to_owned());
            self.coverage.add_gap(index, Some(index), damage);
        }
        Ok(())
    }
}
