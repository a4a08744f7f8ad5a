//! Finds the valid batches among entries, and splits them into their effects.

use bytes::Bytes;
use holdfast_engine::batch::{BatchError, BatchHeader, BatchId};
use holdfast_engine::clock::ClockRecord;
use holdfast_engine::control::{CLOCK, LEVEL, MOVE, SLOTS, changes_data, is_control};
use holdfast_engine::effects::{Piece, next_piece};
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::moves::{self, OpenMove, Step};

/// The batch chain check, for a reader that may start without a base. It then assumes that the
/// first batch is valid, as all are but a few around a change of leader.
#[derive(Debug, Default)]
pub(crate) struct Chain {
    lineage: Option<Lineage>,
    /// The batch that was assumed to be the last valid one before the start.
    assumed: Option<BatchId>,
}

impl Chain {
    /// Starts after a batch that is known to be the last valid one.
    pub(crate) fn after(last: BatchId) -> Self {
        Self {
            lineage: Some(Lineage::from(last)),
            assumed: None,
        }
    }

    pub(crate) fn judge(&mut self, entry: &Bytes) -> Result<Verdict, BatchError> {
        let (header, _) = BatchHeader::decode(entry)?;
        // A new batch that continues from before the assumed one disproves the assumption.
        self.lineage
            .take_if(|lineage| header.id > lineage.last() && Some(header.prev) < self.assumed);
        let lineage = self.lineage.get_or_insert_with(|| {
            self.assumed = Some(header.prev);
            Lineage::from(header.prev)
        });
        lineage.judge(entry)
    }
}

/// A callback that receives an effect's database and words.
type EachChange<'e, E> = &'e mut dyn FnMut(u32, &[&[u8]]) -> Result<(), E>;

/// Visits the effects of a batch, except for control effects that change no key, rule or index. Returns
/// false if the rest of the body is malformed.
pub(crate) fn for_each_change<E>(body: &[u8], each: EachChange<'_, E>) -> Result<bool, E> {
    for_each_effect(body, &mut |database, words| match words {
        [name, ..] if is_control(words) && !changes_data(name) => Ok(()),
        _ => each(database, words),
    })
}

/// Splits a batch into the bodies of its commands and atomic blocks. Below format level 5 the log
/// does not separate them, and there is one part.
pub(crate) fn transactions(mut body: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut words = Vec::new();
    std::iter::from_fn(move || {
        let (mut at, mut database) = (0, None);
        while at < body.len() {
            words.clear();
            match next_piece(&body[at..], &mut words) {
                Ok((Piece::Database(next), _)) if database.replace(next) == Some(next) => break,
                Ok((_, length)) => at += length,
                Err(_) => at = body.len(),
            }
        }
        body.split_off(..at).filter(|part| !part.is_empty())
    })
}

/// Parses an effect as a step of a slot move.
pub(crate) fn move_step(words: &[&[u8]]) -> Option<(Step, OpenMove)> {
    moves::parse_effect(words.strip_prefix(&[MOVE])?)
}

/// Applies a batch to the state of cluster mode. Returns its last step of a slot move.
pub(crate) fn follow_slots(body: &[u8], map: &mut Option<SlotMap>) -> Option<Step> {
    let mut last = None;
    let note = &mut |_, words: &[&[u8]]| {
        if let [SLOTS, text] = words {
            *map = SlotMap::parse(text);
        } else if let Some((step, open)) = move_step(words) {
            last = Some(step);
            if let Some(map) = map {
                map.apply_step(step, open);
            }
        }
        Ok::<(), ()>(())
    };
    for_each_effect(body, note).ok()?;
    last
}

/// The clock records in a batch.
pub(super) fn clock_records(body: &[u8]) -> Vec<ClockRecord> {
    let mut records = Vec::new();
    // Hardly any batch has one, and a search is much faster than parsing.
    if memchr::memmem::find(body, CLOCK).is_some() {
        let Ok(_) = for_each_effect(body, &mut |_, words| {
            if let [CLOCK, text] = words {
                records.extend(ClockRecord::parse(text));
            }
            Ok::<(), !>(())
        });
    }
    records
}

/// Whether a batch raises the format level.
pub(crate) fn raises_level(body: &[u8]) -> bool {
    let stop_at_level = &mut |_, words: &[&[u8]]| match words {
        [LEVEL, ..] => Err(()),
        _ => Ok(()),
    };
    for_each_effect(body, stop_at_level).is_err()
}

/// Like [`for_each_change`], with all control effects.
pub(crate) fn for_each_effect<E>(mut body: &[u8], each: EachChange<'_, E>) -> Result<bool, E> {
    let (mut words, mut database) = (Vec::new(), 0);
    while !body.is_empty() {
        words.clear();
        let Ok((piece, length)) = next_piece(body, &mut words) else {
            return Ok(false);
        };
        match piece {
            Piece::Database(number) => database = number.0,
            Piece::Command => each(database, &words)?,
        }
        body = body.get(length..).unwrap_or_default();
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use holdfast_engine::batch::Epoch;
    use holdfast_engine::effects::Effects;
    use holdfast_engine::keyspace::DatabaseIndex;

    use super::*;

    /// Which batches are valid. Each is given as its term and sequence number, then its
    /// predecessor's.
    fn valid(mut chain: Chain, batches: &[[u64; 4]]) -> Vec<bool> {
        let id = |term, seq| BatchId {
            epoch: Epoch {
                term,
                incarnation: 0,
            },
            seq,
        };
        let judge = |&[term, seq, prev_term, prev_seq]: &[u64; 4]| {
            let header = BatchHeader {
                id: id(term, seq),
                prev: id(prev_term, prev_seq),
                time_ms: 0,
                part: 0,
                parts: 1,
            };
            let entries = header.entries(BytesMut::zeroed(1));
            matches!(chain.judge(&entries[0]), Ok(Verdict::Valid { .. }))
        };
        batches.iter().map(judge).collect()
    }

    #[test]
    fn transactions_are_separated_also_across_databases_and_rollbacks() {
        let (mut effects, written) = (Effects::default(), [&[0, 0][..], &[0], &[1, 0, 2], &[2]]);
        for databases in written {
            let mark = effects.mark();
            effects.push(DatabaseIndex(7), &[b"INCR", b"a"]);
            effects.truncate(mark);
            for &database in databases {
                effects.push(DatabaseIndex(database), &[b"INCR", b"a"]);
            }
            effects.end_transaction();
        }
        let databases_of = |body: &[u8]| {
            let mut found = Vec::new();
            let is_intact = for_each_change(body, &mut |database, _| {
                found.push(database);
                Ok::<(), ()>(())
            });
            assert_eq!(is_intact, Ok(true));
            found
        };
        let read: Vec<_> = transactions(&effects.take()).map(databases_of).collect();
        assert_eq!(read, written);
    }

    #[test]
    fn without_a_base_stale_batches_are_skipped_and_a_wrong_start_is_corrected() {
        let repeated = [[1, 6, 1, 5], [1, 5, 1, 4], [1, 6, 1, 5], [1, 7, 1, 6]];
        assert_eq!(
            valid(Chain::default(), &repeated),
            [true, false, false, true]
        );
        let replaced = [[1, 6, 1, 5], [2, 1, 1, 4], [2, 2, 2, 1]];
        assert_eq!(valid(Chain::default(), &replaced), [true, true, true]);
        assert_eq!(
            valid(Chain::after(BatchId::default()), &replaced),
            [false; 3]
        );
    }
}
