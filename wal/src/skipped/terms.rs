//! Finds where each term begins among the skipped entries, with a few reads per term. Raft needs the term of every
//! entry before it starts.
//!
//! Truncated entries stay in the stream, so it is sorted neither by index nor by term. The search goes backwards from
//! the last entry, and relies on two facts only:
//!
//! - An entry's predecessor is the last record before it that has the previous index.
//! - If an entry is in the log, so is every record with its term and a lower index (Raft's log matching property).

use std::ops::RangeInclusive;

use crate::frame::{Fault, FrameHeader};
use crate::scan::Scan;
use crate::segment::HEADER_BYTES;
use crate::segments::Frame;
use crate::{GroupId, LogPosition, Lsn, WalError};

/// The factor by which the distance of a jump grows while it stays within one term.
const STRIDE_GROWTH: u64 = 16;

/// An entry's record in the stream.
#[derive(Clone, Copy)]
struct Found {
    entry: LogPosition,
    /// The start of its frame, and its number among that frame's records.
    place: (Lsn, usize),
}

struct Search<'a> {
    scan: &'a Scan,
    group: GroupId,
    /// The first frame of the stream.
    start: Lsn,
}

/// The first index of each term among `indexes`, which the group's log held when the frame at `end` was written. The
/// result starts later if the oldest of them are no longer in the stream.
pub(super) fn find(
    scan: &Scan,
    group: GroupId,
    indexes: RangeInclusive<u64>,
    end: Lsn,
) -> Result<Vec<LogPosition>, WalError> {
    let start = scan.start().lsn;
    let search = Search { scan, group, start };
    let (first, mut wanted) = indexes.into_inner();
    let (mut terms, mut before) = (Vec::<LogPosition>::new(), (end, 0));
    while let Some(last) = search.last_with_index(wanted, before)? {
        let Found { entry, place } = search.earlier_in_term(last)?;
        let index = entry.index.max(first);
        terms.pop_if(|later| later.term == entry.term);
        terms.push(LogPosition { index, ..entry });
        if index == first {
            break;
        }
        (wanted, before) = (index - 1, place);
    }
    terms.reverse();
    Ok(terms)
}

impl Search<'_> {
    /// The last record of entry `index` before a place.
    fn last_with_index(&self, index: u64, before: (Lsn, usize)) -> Result<Option<Found>, WalError> {
        self.find_back(before.0, |frame| {
            let mut entries = self.entries(frame);
            entries.rfind(|it| it.entry.index == index && it.place < before)
        })
    }

    /// Bisects for the first entry of a term. Truncated entries can make it stop at a later one.
    fn earlier_in_term(&self, mut best: Found) -> Result<Found, WalError> {
        let (mut low, mut stride) = (self.start.0, HEADER_BYTES);
        let mut probe = best.place.0;
        loop {
            let precedes =
                |it: &Found| it.entry.term == best.entry.term && it.entry.index <= best.entry.index;
            let nearest = self.find_back(probe, |frame| {
                self.entries(frame).next()?;
                Some((frame.end(), self.entries(frame).find(precedes)))
            })?;
            match nearest {
                Some((_, Some(earlier))) => {
                    (best, stride) = (earlier, stride.saturating_mul(STRIDE_GROWTH));
                }
                Some((end, None)) => low = end.0.max(probe.0 + HEADER_BYTES),
                None => low = probe.0 + HEADER_BYTES,
            }
            let (Lsn(high), _) = best.place;
            if low >= high {
                return Ok(best);
            }
            let half = ((high - low) / 2).next_multiple_of(HEADER_BYTES);
            probe = Lsn(high - half.min(stride));
        }
    }

    fn entries(&self, frame: &Frame) -> impl DoubleEndedIterator<Item = Found> {
        let records = frame.raw_records().iter().enumerate();
        records.filter_map(|(number, raw)| {
            let entry = raw.entry_position().filter(|_| raw.group == self.group)?;
            let place = (frame.header().lsn, number);
            Some(Found { entry, place })
        })
    }

    /// Visits the frame that holds `block`, and then the earlier ones, until `visit` has a result.
    fn find_back<T>(
        &self,
        mut block: Lsn,
        visit: impl Fn(&Frame) -> Option<T>,
    ) -> Result<Option<T>, WalError> {
        loop {
            let frame = self.frame_around(block)?;
            let (found, lsn) = (visit(&frame), frame.header().lsn);
            if found.is_some() || lsn <= self.start {
                return Ok(found);
            }
            block = Lsn(lsn.0 - HEADER_BYTES);
        }
    }

    /// The frame that holds `block`. A payload cannot pass for a header, because it does not know the segment's nonce.
    fn frame_around(&self, block: Lsn) -> Result<Frame, WalError> {
        let (stream, mut lsn) = (&self.scan.run, block);
        loop {
            let check = |header: &FrameHeader, nonce| {
                let is_in_place = header.lsn == lsn && header.nonce == nonce;
                is_in_place.ok_or(Fault::Stale)
            };
            match stream.read_frame(&self.scan.log_id, lsn, check)? {
                Ok(frame) if frame.end() > block => return Ok(frame),
                Ok(frame) => return Err(stream.damage(frame.end(), Fault::Blank)),
                Err(fault) if lsn <= self.start => return Err(stream.damage(lsn, fault)),
                Err(_) => lsn = Lsn(lsn.0 - HEADER_BYTES),
            }
        }
    }
}
