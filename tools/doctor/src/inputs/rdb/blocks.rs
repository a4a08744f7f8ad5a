//! `Blocks`: uses the block checksums of a damaged Holdfast snapshot to find its intact ranges. Any
//! other RDB file is a single range of unknown state.
//!
//! Ranges are in file order, and intact ones start and end at record boundaries. The checksum marks
//! may be damaged too: a mark counts only at the offset that it states, and if two cover the same
//! bytes the later one wins, because the earlier one is then part of a value. Memory use is a few
//! words per 64 KiB. Rereading is limited to twice the file size.

use std::io::Read;
use std::ops::Range;
use std::path::Path;

use holdfast_formats::rdb::{BlockMark, BlockScan, MarkedBlock, RdbReader, Record};

use super::digest::Digest;
use super::header::{HEADER_BYTES, Header};
use super::stream::{self, Source};
use super::syndrome::{self, Patch};
use super::undo::undone;
use crate::base::error::DoctorError;
use crate::base::progress::Progress;
use crate::base::report::{Finding, Report};

/// The minimum size of every block except a file's last.
const BLOCK_BYTES_MIN: u64 = 64 * 1024;
/// Higher database numbers are treated as damage.
const DATABASE_MAX: u64 = 1023;
/// The number of hex digits in a mark's checksum. `DIGITS_MIN` of them must match, which happens by
/// chance once in 2^27.
const DIGITS: usize = 16;
const DIGITS_MIN: usize = 10;

/// What the block checksums establish about a range of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RangeFacts {
    pub(crate) part: Range<u64>,
    /// Whether the range is intact, possibly after correction.
    pub(crate) is_whole: bool,
    /// The database selected at the start of the range. Like `keys`, it is known only from a
    /// readable mark.
    pub(crate) database: Option<u64>,
    pub(crate) keys: Option<u64>,
}

/// A block and the data from its checksum mark.
#[derive(Debug)]
struct Block {
    known: RangeFacts,
    /// The offset just after its mark.
    behind: u64,
    /// The correction derived from its checksum.
    patch: Patch,
}

/// The blocks of a file that has marks.
#[derive(Debug, Default)]
pub(crate) struct Blocks(Vec<Block>);

/// The state of the scan for blocks.
struct Search<'s> {
    source: Source<'s>,
    header: Header,
    progress: &'s Progress,
    /// The remaining budget for rereading after a lost or suspect mark. Crafted marks could
    /// otherwise cause unbounded rereading.
    again_bytes_max: u64,
    blocks: Vec<Block>,
}

/// What a block holds.
#[derive(Clone, Copy, Debug, Default)]
struct BlockContents {
    keys: u64,
    /// The last database that is selected in it.
    selected: Option<u64>,
}

impl Blocks {
    /// Looks for marks in a file of `size` bytes. There are none in one that Holdfast did not write.
    pub(crate) fn of(
        path: &Path,
        size: u64,
        header: Header,
        progress: &Progress,
    ) -> Result<Self, DoctorError> {
        let nothing = Patch::new();
        let source = Source {
            path,
            patch: &nothing,
        };
        let mut search = Search {
            source,
            header,
            progress,
            again_bytes_max: size.saturating_mul(2),
            blocks: Vec::new(),
        };
        let mut scan = BlockScan::new(source.part(0..size)?);
        let reading = || DoctorError::io("read", source.path);
        while let Some(found) = scan.next_block().map_err(reading())? {
            progress.at(found.end)?;
            search.take(&found)?;
        }
        Ok(Self(search.blocks))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The corrections of all blocks, combined.
    pub(crate) fn patch(&self) -> Patch {
        let patches = self.0.iter().map(|block| &block.patch);
        patches.flatten().copied().collect()
    }

    /// Reports the corrections and the damaged ranges.
    pub(crate) fn describe(&self, path: &Path, stretches: &[RangeFacts], report: &mut Report) {
        let patches = self.0.iter().map(|block| &block.patch);
        for patch in patches.filter(|patch| !patch.is_empty()) {
            report.add(undone(path, patch));
        }
        let behind = self.0.last().map_or(0, |block| block.behind);
        // Only the file's trailer follows the last mark.
        let inner = stretches.iter().filter(|known| known.part.start < behind);
        for known in inner.filter(|known| !known.is_whole) {
            let (expected, found) = match known.keys {
                Some(keys) => (
                    format!("a block of {keys} keys that matches its checksum"),
                    "changed bytes; keys in other blocks are not affected",
                ),
                None => (
                    "a block and its checksum".to_owned(),
                    "no checksum, so its keys cannot be verified",
                ),
            };
            report.add(
                Finding::damage(path, known.part.start, expected, found).until(known.part.end),
            );
        }
    }

    /// Splits `records` into ranges, merging adjacent intact blocks.
    pub(crate) fn stretches(&self, records: Range<u64>) -> Vec<RangeFacts> {
        let mut stretches: Vec<RangeFacts> = Vec::new();
        let unknown = |part| RangeFacts {
            part,
            is_whole: false,
            database: None,
            keys: None,
        };
        let mut at = records.start;
        for Block { known, behind, .. } in &self.0 {
            if at < known.part.start {
                stretches.push(unknown(at..known.part.start));
            }
            let start = known.part.start.max(at);
            at = *behind;
            // A readable mark is an ordinary record, so include it in the range.
            let is_readable = known.is_whole && known.keys.is_some();
            let end = if is_readable { at } else { known.part.end };
            match stretches.last_mut() {
                Some(last) if last.is_whole && known.is_whole && last.part.end == start => {
                    last.part.end = end;
                }
                last => {
                    // After a damaged range, the database of the first keys is unknown unless the
                    // mark gives it.
                    let is_lost =
                        known.database.is_none() && last.is_some_and(|last| !last.is_whole);
                    let is_whole = known.is_whole && !is_lost;
                    stretches.push(RangeFacts {
                        part: start..end,
                        is_whole,
                        ..known.clone()
                    });
                }
            }
        }
        if at < records.end {
            stretches.push(unknown(at..records.end));
        }
        stretches
    }
}

impl Search<'_> {
    fn take(&mut self, found: &MarkedBlock) -> Result<(), DoctorError> {
        let mark = found.mark;
        if found.start < mark.start {
            self.take_unmarked(found.start..mark.start)?;
        }
        let checksum = match found.start == mark.start {
            true => Some(found.checksum),
            false => self.sum(mark.start..found.end)?,
        };
        let Some(checksum) = checksum else {
            return Ok(());
        };
        let digits = format!("{:016x}", mark.checksum);
        let mut block = Block {
            known: RangeFacts {
                part: mark.start..found.end,
                is_whole: is_sum(digits.as_bytes(), checksum),
                database: Some(mark.database).filter(|number| *number <= DATABASE_MAX),
                keys: Some(mark.keys),
            },
            behind: found.behind,
            patch: Patch::new(),
        };
        if !block.known.is_whole {
            self.mend(&mut block, checksum ^ mark.checksum)?;
        }
        self.push(block)
    }

    /// Handles a block with an unreadable mark; `part` extends to the next block. The surviving
    /// checksum digits may still verify it.
    fn take_unmarked(&mut self, part: Range<u64>) -> Result<(), DoctorError> {
        let end = part.end.saturating_sub(BlockMark::FIELD_BYTES as u64);
        if end <= part.start {
            return Ok(());
        }
        let mut digits = Vec::new();
        self.source
            .part(part.end - DIGITS as u64..part.end)?
            .read_to_end(&mut digits)
            .map_err(DoctorError::io("read", self.source.path))?;
        if let Some(checksum) = self.sum(part.start..end)?
            && is_sum(&digits, checksum)
        {
            self.push(Block {
                known: RangeFacts {
                    part: part.start..end,
                    is_whole: true,
                    database: None,
                    keys: None,
                },
                behind: part.end,
                patch: Patch::new(),
            })?;
        }
        Ok(())
    }

    fn sum(&mut self, part: Range<u64>) -> Result<Option<u64>, DoctorError> {
        if !self.may_read_again(&part) {
            return Ok(None);
        }
        let bytes = part.end - part.start;
        stream::sum(self.source.part(part)?, bytes, self.progress).map(Some)
    }

    fn may_read_again(&mut self, part: &Range<u64>) -> bool {
        let left = self.again_bytes_max.checked_sub(part.end - part.start);
        self.again_bytes_max = left.unwrap_or(0);
        left.is_some()
    }

    /// Accepts the correction derived from the checksum, if the block then parses and has the
    /// recorded number of keys.
    fn mend(&self, block: &mut Block, syndrome: u64) -> Result<(), DoctorError> {
        let Range { start, end } = block.known.part;
        let changes = syndrome::explain_block(end - start, syndrome);
        let [change] = changes.as_slice() else {
            return Ok(());
        };
        let patch = change.iter().map(|(at, change)| (start + at, *change));
        let patch = patch.collect();
        let held = self.read(&block.known.part, &patch)?;
        if held.map(|held| held.keys) == block.known.keys {
            block.known.is_whole = true;
            block.patch = patch;
        }
        Ok(())
    }

    /// Parses a block. `None` unless it consists of complete, valid records.
    fn read(&self, part: &Range<u64>, patch: &Patch) -> Result<Option<BlockContents>, DoctorError> {
        let Header { version, dialect } = self.header;
        let source = Source {
            patch,
            ..self.source
        };
        let Range { start, end } = part.start.max(HEADER_BYTES)..part.end;
        let stream = source.part(start..end)?;
        let mut reader = RdbReader::resume(stream, Some(end), start, version, dialect);
        let mut held = BlockContents::default();
        while reader.position() < end {
            match reader.next_record() {
                Ok(Some(Record::Key(_))) if reader.read_value(&mut Digest::default()).is_ok() => {
                    held.keys += 1;
                }
                Ok(Some(Record::SelectDb(number))) => held.selected = Some(number),
                Ok(None | Some(Record::Key(_))) | Err(_) => return Ok(None),
                Ok(Some(_)) => {}
            }
        }
        Ok(Some(held))
    }

    /// Discards the database numbers of two adjacent marks that differ with no matching SELECTDB
    /// between them, because one of them is wrong.
    fn doubt_databases(&mut self, next: &mut Block) -> Result<(), DoctorError> {
        let Some(last) = self.blocks.last() else {
            return Ok(());
        };
        let databases = (last.known.database, next.known.database);
        let (Some(before), Some(behind)) = databases else {
            return Ok(());
        };
        let is_adjacent = last.known.is_whole && last.behind == next.known.part.start;
        if before == behind || !is_adjacent {
            return Ok(());
        }
        let (part, patch) = (last.known.part.clone(), last.patch.clone());
        let held = match self.may_read_again(&part) {
            true => self.read(&part, &patch)?,
            false => None,
        };
        if held.and_then(|held| held.selected) != Some(behind) {
            next.known.database = None;
            if let Some(last) = self.blocks.last_mut() {
                last.known.database = None;
            }
        }
        Ok(())
    }

    /// Appends a block, first removing preceding blocks that overlap it or are too short to be
    /// real.
    fn push(&mut self, mut block: Block) -> Result<(), DoctorError> {
        let start = block.known.part.start;
        let is_none = |last: &Block| {
            last.behind > start || last.behind - last.known.part.start < BLOCK_BYTES_MIN
        };
        while self.blocks.last().is_some_and(is_none) {
            self.blocks.pop();
        }
        self.doubt_databases(&mut block)?;
        self.blocks.push(block);
        Ok(())
    }
}

/// Whether at least `DIGITS_MIN` of the digits match the checksum.
fn is_sum(digits: &[u8], checksum: u64) -> bool {
    let want = format!("{checksum:016x}");
    let pairs = want.bytes().zip(digits);
    pairs.filter(|(want, found)| want == *found).count() >= DIGITS_MIN
}
