//! The batch chain check: decides which committed batches take effect.
//!
//! The server and the doctor call it for each committed entry. openraft can reject batch k and
//! accept k+1 in the same term, although k+1 was executed on top of k. A batch is therefore valid
//! only if its predecessor is the last valid batch. Any other batch is stale, and every node
//! ignores it.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::batch::{BatchError, BatchHeader, BatchId, PART_BYTES_MAX};

/// The last valid batch, and the parts of the next one received so far.
#[derive(Debug, Default)]
pub struct Lineage {
    last: BatchId,
    partial: Option<Partial>,
}

#[derive(Debug)]
struct Partial {
    header: BatchHeader,
    /// The first parts, if [`Lineage::join_received`] was called.
    joined: Vec<u8>,
    /// The parts after those.
    parts: SmallVec<Bytes, 1>,
}

impl Partial {
    fn join(&mut self) {
        for part in self.parts.drain(..) {
            self.joined.extend_from_slice(&part);
        }
    }

    fn into_body(mut self) -> Body {
        if self.joined.is_empty() {
            return Body(self.parts);
        }
        self.join();
        Body(SmallVec::from([self.joined.into()]))
    }
}

/// The effects of a batch, still split into parts. The leader has already executed them and never
/// needs to join them.
#[derive(Debug, PartialEq, Eq)]
pub struct Body(SmallVec<Bytes, 1>);

impl Body {
    /// The whole body. Copies it if there are several parts.
    pub fn joined(&self) -> Bytes {
        match self.0.as_slice() {
            [only] => only.clone(),
            parts => parts.concat().into(),
        }
    }
}

/// The result of checking one log entry.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The batch is complete and valid. Its effects apply now.
    Valid {
        /// Its id.
        id: BatchId,
        /// The leader's time at which it was executed.
        time_ms: i64,
        /// Its effects.
        body: Body,
    },
    /// A part of a batch that may become valid with its last part.
    Incomplete,
    /// The batch is stale and has no effect.
    Void(BatchId),
}

impl From<BatchId> for Lineage {
    /// Starts the chain after this batch.
    fn from(last: BatchId) -> Self {
        Self {
            last,
            partial: None,
        }
    }
}

impl Lineage {
    /// Whether no batch is partly received.
    pub const fn is_between_batches(&self) -> bool {
        self.partial.is_none()
    }

    /// The last valid batch.
    pub const fn last(&self) -> BatchId {
        self.last
    }

    /// Checks the next entry of the committed log.
    ///
    /// # Errors
    /// The entry is not a batch.
    pub fn judge(&mut self, entry: &Bytes) -> Result<Verdict, BatchError> {
        let (header, body) = BatchHeader::decode(entry)?;
        if header.prev != self.last || header.id <= self.last {
            self.partial = None;
            return Ok(Verdict::Void(header.id));
        }
        if header.parts == 1 {
            self.partial = None;
            return Ok(self.accept(header, Body(SmallVec::from([body]))));
        }
        Ok(self.add_part(header, body))
    }

    /// Copies the parts received so far into one buffer, and frees them. A node that will replay the
    /// batch calls this after each part, so that it never holds the batch twice.
    pub fn join_received(&mut self) {
        let Some(partial) = &mut self.partial else {
            return;
        };
        let bytes_max = (partial.header.parts as usize).saturating_mul(PART_BYTES_MAX);
        let missing_bytes = bytes_max.saturating_sub(partial.joined.len());
        // If the part count is too large to allocate for, keep the parts separate.
        if partial.joined.try_reserve_exact(missing_bytes).is_ok() {
            partial.join();
        }
    }

    fn add_part(&mut self, header: BatchHeader, body: Bytes) -> Verdict {
        if header.part == 0 {
            self.partial = Some(Partial {
                header,
                joined: Vec::new(),
                parts: SmallVec::from([body]),
            });
            return Verdict::Incomplete;
        }
        let Some(mut partial) = self
            .partial
            .take()
            .filter(|partial| continues(partial.header, header))
        else {
            return Verdict::Void(header.id);
        };
        partial.parts.push(body);
        partial.header = header;
        if header.part + 1 == header.parts {
            return self.accept(header, partial.into_body());
        }
        self.partial = Some(partial);
        Verdict::Incomplete
    }

    fn accept(&mut self, header: BatchHeader, body: Body) -> Verdict {
        self.last = header.id;
        Verdict::Valid {
            id: header.id,
            time_ms: header.time_ms,
            body,
        }
    }
}

fn continues(before: BatchHeader, next: BatchHeader) -> bool {
    (next.id, next.prev, next.parts) == (before.id, before.prev, before.parts)
        && next.part == before.part + 1
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use bytes::BytesMut;

    use super::*;
    use crate::batch::Epoch;

    fn id(term: u64, seq: u64) -> BatchId {
        let epoch = Epoch {
            term,
            incarnation: 0,
        };
        BatchId { epoch, seq }
    }

    fn batch(id: BatchId, prev: BatchId, bytes: usize) -> Vec<Bytes> {
        let header = BatchHeader {
            id,
            prev,
            time_ms: 0,
            part: 0,
            parts: 1,
        };
        header.entries(BytesMut::zeroed(bytes))
    }

    fn kinds(lineage: &mut Lineage, entries: &[Bytes]) -> Vec<&'static str> {
        let judge = |entry| match lineage.judge(entry).expect("a batch") {
            Verdict::Valid { .. } => "valid",
            Verdict::Incomplete => "incomplete",
            Verdict::Void(_) => "void",
        };
        entries.iter().map(judge).collect()
    }

    #[test]
    fn duplicate_batches_and_batches_after_a_gap_are_stale() {
        let mut lineage = Lineage::default();
        let (a, b, c) = (
            batch(id(1, 1), BatchId::default(), 1),
            batch(id(1, 2), id(1, 1), 1),
            batch(id(1, 3), id(1, 2), 1),
        );
        let log = [&a[..], &c, &b, &b, &c].concat();
        assert_eq!(
            kinds(&mut lineage, &log),
            ["valid", "void", "valid", "void", "valid"]
        );
        assert_eq!(lineage.last(), id(1, 3));
    }

    #[test]
    fn a_leader_of_a_later_term_continues_from_the_last_valid_batch() {
        let mut lineage = Lineage::default();
        let log = [
            batch(id(1, 1), BatchId::default(), 1),
            batch(id(2, 1), id(1, 1), 1),
            batch(id(1, 2), id(1, 1), 1),
        ];
        assert_eq!(
            kinds(&mut lineage, &log.concat()),
            ["valid", "valid", "void"]
        );
    }

    #[test]
    fn parts_that_are_joined_early_are_freed_and_give_the_same_body() {
        let whole: Vec<u8> = (0..3 * PART_BYTES_MAX + 5)
            .map(|at| (at % 251) as u8)
            .collect();
        let header = BatchHeader::decode(&batch(id(1, 1), BatchId::default(), 0)[0]);
        let entries = header.expect("a batch").0.entries(whole[..].into());
        // A node may stop or start to join in the middle of a batch.
        for joins in 0..8 {
            let mut lineage = Lineage::default();
            for (number, entry) in entries[..3].iter().enumerate() {
                assert_eq!(lineage.judge(entry), Ok(Verdict::Incomplete));
                if joins >> number & 1 == 1 {
                    lineage.join_received();
                    assert!(entries.iter().all(Bytes::is_unique));
                }
            }
            let verdict = lineage.judge(&entries[3]);
            assert_matches!(verdict, Ok(Verdict::Valid { body, .. }) if body.joined() == whole);
        }
    }

    #[test]
    fn a_batch_with_a_missing_part_is_stale() {
        let mut lineage = Lineage::default();
        let large = batch(id(1, 1), BatchId::default(), PART_BYTES_MAX * 3);
        let other = batch(id(1, 2), BatchId::default(), 1);
        let log = [large[0].clone(), large[2].clone(), large[1].clone()];
        assert_eq!(kinds(&mut lineage, &log), ["incomplete", "void", "void"]);
        assert_eq!(
            kinds(&mut lineage, &large),
            ["incomplete", "incomplete", "valid"]
        );
        assert_eq!(kinds(&mut lineage, &other), ["void"]);
    }
}
