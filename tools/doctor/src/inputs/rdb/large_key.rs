//! Rebuilds a damaged collection from its runs of intact items, before and behind the damage.
//!
//! Nodes of lists and streams prove themselves. Plain elements have no redundancy, so they must
//! resemble those before the damage, and the one on each side of a gap is given up. The result names
//! ranges of the file, so memory holds only a hash of each member.
//!
//! | file | job |
//! |---|---|
//! | `copies` | finds pages that the collection holds twice |
//! | `misplaced` | sees through a page from elsewhere |
//! | `run` | reads adjacent items |
//! | `shape` | what the elements look like |
//! | `stream` | the counters and groups behind a stream's nodes |

mod copies;

mod misplaced;
mod run;
mod shape;
mod stream;

use std::io::{Read, Seek};
use std::ops::Range;

use holdfast_formats::rdb::{Collection, Dialect, StreamId, put_length};

use super::digest::Hashes;
use super::findings::Segment;
use super::key_profile::{Look, Profile};
use super::resync::Scanner;
use super::walk::TYPE_HASH_WITH_TTLS;
use crate::base::error::DoctorError;
use crate::base::progress::Progress;
use crate::inputs::seam::PAGE_BYTES;
use crate::model::{Kind, kind};
use copies::Copies;
use run::Run;
use shape::Shape;

/// Fewer elements show no shape. They are left to `partial_record`.
const ELEMENTS_MIN: u64 = 32;
/// How many offsets of one gap are tried. Zeros do not count.
const GAP_OFFSETS_MAX: u64 = 4 << 20;
/// The most bytes of other keys that are skipped inside a collection.
const FOREIGN_BYTES_MAX: u64 = 4 * PAGE_BYTES;
/// The assumed size of a node, if the first one is damaged.
const NODE_BYTES: u64 = 4096;
/// No item starts with this many zeros.
const ZEROS: [u8; 8] = [0; 8];
/// The type code of plain hashes.
const TYPE_HASH: u8 = 4;
const TYPES_QUICKLIST: [u8; 2] = [14, 18];

/// A damaged collection.
pub(super) struct Extent {
    pub(super) collection: Collection,
    pub(super) type_code: u8,
    /// From its first item to the end of the file's range.
    pub(super) items: Range<u64>,
    /// The file is only truncated.
    pub(super) is_cut: bool,
}

/// The value from its count on, and what it lacks.
pub(super) struct Rebuilt {
    pub(super) segments: Vec<Segment>,
    pub(super) missing: Vec<String>,
    pub(super) longest_run: Range<u64>,
    /// From the first gap to the end of the last one.
    pub(super) damaged: Range<u64>,
    /// Where the last saved byte ends. If `is_end_known`, the next record starts there.
    pub(super) end: u64,
    pub(super) is_end_known: bool,
}

/// `None` if too little is left, or nothing is missing.
pub(super) fn rebuild<R: Read + Seek>(
    extent: Extent,
    scanner: &mut Scanner<R>,
    profile: &Profile,
    progress: &Progress,
) -> Result<Option<Rebuilt>, DoctorError> {
    let mut salvage = Salvage {
        // The collections have the same codes in Valkey.
        kind: kind::of_code(extent.type_code, Dialect::Redis).0,
        left: extent.collection.count,
        extent,
        scanner,
        profile,
        progress,
        shapes: Default::default(),
        members: Hashes::default(),
        last_id: None,
        runs: Vec::new(),
        copies: Copies::default(),
    };
    if salvage.left < salvage.items_min() {
        return Ok(None);
    }
    let mut end = salvage.find_runs()?;
    if salvage.find_copies()? {
        salvage.forget_runs();
        salvage.shapes = Default::default();
        end = salvage.find_runs()?;
    }
    let kept = salvage.kept();
    if kept < salvage.items_min() {
        return Ok(None);
    }
    let runs = salvage
        .runs
        .iter()
        .map(|run| Segment::Copied(run.bytes.clone()));
    let (first, last) = (&salvage.runs[0], &salvage.runs[salvage.runs.len() - 1]);
    let longest = salvage
        .runs
        .iter()
        .max_by_key(|run| run.bytes.end - run.bytes.start);
    let mut rebuilt = Rebuilt {
        longest_run: longest.unwrap_or(first).bytes.clone(),
        segments: std::iter::once(lengths(&[kept])).chain(runs).collect(),
        missing: Vec::new(),
        damaged: first.bytes.end..match end {
            None if salvage.extent.is_cut => salvage.extent.items.end,
            Some(_) if last.is_last => last.bytes.start.max(first.bytes.end),
            _ => end.unwrap_or(last.bytes.end),
        },
        end: end.unwrap_or(last.bytes.end),
        is_end_known: end.is_some(),
    };
    salvage.copies.widen(&mut rebuilt.damaged, rebuilt.end);
    match salvage.kind {
        Kind::Stream => salvage.end_stream(&mut rebuilt)?,
        _ => rebuilt.missing.extend(salvage.missing_elements()),
    }
    Ok((!rebuilt.missing.is_empty()).then_some(rebuilt))
}

struct Salvage<'s, R> {
    extent: Extent,
    kind: Kind,
    scanner: &'s mut Scanner<R>,
    profile: &'s Profile,
    progress: &'s Progress,
    /// The shapes of the names and of the values before the first gap.
    shapes: [Shape; 2],
    members: Hashes,
    last_id: Option<StreamId>,
    /// The first one starts at the first item, and may be empty.
    runs: Vec<Run>,
    /// How many of the stated items are in no run.
    left: u64,
    copies: Copies,
}

/// What follows a gap.
enum Behind {
    Items(Run),
    StreamEnd(u64),
    Nothing,
}

impl<R: Read + Seek> Salvage<'_, R> {
    /// Returns the offset at which the items end, unless the damage covers it.
    fn find_runs(&mut self) -> Result<Option<u64>, DoctorError> {
        let mut run = self.run_at(self.extent.items.start)?;
        loop {
            let (end, is_last) = (run.bytes.end, run.is_last);
            let from = run.search_from;
            self.left -= run.items;
            self.last_id = run.ids.map(|(_, last)| last).or(self.last_id);
            self.members.extend(std::mem::take(&mut run.members));
            self.runs.push(run);
            if is_last || self.extent.is_cut {
                return Ok(is_last.then_some(end));
            }
            run = match self.search_past_page(from, end)? {
                Behind::Items(next) if self.is_own(&next, end) => next,

                Behind::StreamEnd(at) => return Ok(Some(at)),
                Behind::Items(_) | Behind::Nothing => return Ok(None),
            };
        }
    }

    fn forget_runs(&mut self) {
        self.runs.clear();
        self.members.clear();
        self.left = self.extent.collection.count;
    }

    fn search(&mut self, from: u64) -> Result<Behind, DoctorError> {
        let (mut tried, mut foreign_end) = (0, from);
        for at in from..self.extent.items.end {
            if at < foreign_end
                || self.copies.touch(&(at..at + 1))
                || self.scanner.window(at, ZEROS.len())? == ZEROS
            {
                continue;
            }
            tried += 1;
            if tried % 4096 == 0 {
                self.progress.at(at)?;
            }
            if let Some(start) = self.run_start_at(at)? {
                return self.aligned_run(at, start);
            }
            if self.is_stream_end(at)? {
                return Ok(Behind::StreamEnd(at));
            }
            if tried > GAP_OFFSETS_MAX {
                break;
            }
            if self.has_records_at(at)? {
                // Keys that break off again, long before this one can end, are from elsewhere.
                let is_early = (at - from + PAGE_BYTES) < self.reach(&self.runs[0]);
                match self
                    .scanner
                    .last_before_damage(at, FOREIGN_BYTES_MAX, self.profile)?
                {
                    Some(last) if is_early && at - from < FOREIGN_BYTES_MAX => foreign_end = last,
                    _ => break,
                }
            }
        }
        Ok(Behind::Nothing)
    }

    /// The run from `start`, which the item at `at` leads to. Where the fields and values of a hash
    /// look alike, that item may begin with a value. Only the right pairing ends at the next key.
    fn aligned_run(&mut self, at: u64, start: u64) -> Result<Behind, DoctorError> {
        let mut best = self.run_at(start)?;
        if self.extent.type_code != TYPE_HASH {
            return Ok(Behind::Items(best));
        }
        let rank = |run: &Run| match run.is_last {
            true => (true, u64::MAX - run.bytes.end),
            false => (false, run.usual),
        };
        for rival in at + 1..start {
            let Some(start) = self.run_start_at(rival)? else {
                continue;
            };
            let rival = self.run_at(start)?;
            if rival.bytes.end == best.bytes.end {
                continue;
            }
            if !rival.is_last && !best.is_last && rival.usual.abs_diff(best.usual) <= best.usual / 8
            {
                // Nothing tells them apart, so neither is kept.
                return Ok(Behind::Items(Run::empty(start, best.search_from)));
            }
            if rank(&rival) > rank(&best) {
                best = rival;
            }
            break;
        }
        Ok(Behind::Items(best))
    }

    /// Whether a run can be of this key. Damage may cover its end and the name of a similar one.
    fn is_own(&self, run: &Run, gap_start: u64) -> bool {
        run.items < self.left && self.reach(run) > run.bytes.start - gap_start
    }

    /// How many bytes the remaining items may take, if they are like those of `run` or the first run.
    fn reach(&self, run: &Run) -> u64 {
        // The first or the last node of a queue may be nearly empty.
        let item_bytes = match self.runs[0].mean_bytes().max(run.mean_bytes()) {
            0 if self.has_nodes() => NODE_BYTES,
            mean => mean,
        };
        self.left.saturating_mul(item_bytes)
    }

    /// Whether the next key starts at `at`.
    fn has_records_at(&mut self, at: u64) -> Result<bool, DoctorError> {
        // A field without a TTL is a zero byte and two strings, exactly like a string key.
        let is_like_item =
            self.extent.type_code == TYPE_HASH_WITH_TTLS && self.scanner.window(at, 1)? == [0];
        let look = if is_like_item {
            Look::Familiar
        } else {
            Look::Possible
        };
        self.scanner.has_records_at(at, look, self.profile)
    }

    fn has_nodes(&self) -> bool {
        self.kind == Kind::Stream || TYPES_QUICKLIST.contains(&self.extent.type_code)
    }

    fn items_min(&self) -> u64 {
        if self.has_nodes() { 1 } else { ELEMENTS_MIN }
    }

    const fn kept(&self) -> u64 {
        self.extent.collection.count - self.left
    }

    fn missing_elements(&self) -> Option<String> {
        let unit = match self.kind {
            Kind::List if self.has_nodes() => "nodes",
            Kind::List => "elements",
            Kind::Hash => "fields",
            _ => "members",
        };
        let mut text = format!(
            "{} of its {} {unit}",
            self.left, self.extent.collection.count
        );
        let mut index = 0;
        for run in self
            .runs
            .iter()
            .filter(|run| self.kind == Kind::List && !run.is_last)
        {
            index += run.elements;
            text += &format!(", with a gap at index {index}");
        }
        (self.left > 0).then_some(text)
    }
}

fn lengths(numbers: &[u64]) -> Segment {
    let mut bytes = Vec::new();
    for number in numbers {
        put_length(&mut bytes, *number);
    }
    Segment::New(bytes)
}
