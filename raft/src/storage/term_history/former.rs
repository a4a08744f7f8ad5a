//! `FormerLog`: what is left of the log of a directory that a self-repair has set aside, and whether
//! the cluster has all of it.
//!
//! Terms and indexes do not show that, because a majority on old copies uses them again. One equal
//! proposal does: it has its leader's time, so both logs got that term from the same process.

use std::fs;
use std::io;
use std::path::Path;

use holdfast_wal::{Record, for_each_intact_record};

use super::{FILES, Run, TermHistory, decode, through};
use crate::storage::log_store::{GROUP, Knowledge};
use crate::types::codec::KIND_NORMAL;

/// The writes of a former data directory, which may be damaged.
#[derive(Debug)]
pub struct FormerLog {
    /// Each ends at a proposal or at a committed entry. Its sample is its first readable proposal.
    runs: Vec<Run>,
    /// The last entry that the file of terms covers.
    saved_index: Option<u64>,
}

impl FormerLog {
    /// Reads the file of terms in `dir`, and every intact frame in `log`, which may be gone. Blocks.
    ///
    /// # Errors
    /// The log cannot be read, for another reason than damage.
    pub fn read(dir: &Path, log: &Path, dir_id: [u8; 16]) -> io::Result<Self> {
        let saved = fs::read(dir.join(FILES[0])).unwrap_or_default();
        let mut former = Self::after(decode(&saved, dir_id).unwrap_or_default());
        if log.try_exists()? {
            for_each_intact_record(log, dir_id, GROUP, |record| former.take(record))
                .map_err(io::Error::other)?;
        }
        Ok(former)
    }

    /// The index of the last entry that may have been acknowledged.
    #[must_use]
    pub fn last_index(&self) -> Option<u64> {
        self.runs.last().map(|it| it.last)
    }

    fn after(runs: Vec<Run>) -> Self {
        let saved_index = runs.last().map(|it| it.last);
        Self { runs, saved_index }
    }

    fn take(&mut self, record: Record) {
        match record {
            Record::Entry(entry) if Some(entry.index) > self.saved_index => {
                // The truncation before an entry that replaces others may be lost.
                self.truncate_after(entry.index.checked_sub(1));
                if entry.kind.0 == KIND_NORMAL {
                    let run = self.extend_to(entry.term, entry.index);
                    let sample = || (entry.index, crc32fast::hash(&entry.payload));
                    run.sample.get_or_insert_with(sample);
                }
            }
            Record::TruncateAfter(index) => self.truncate_after(index),
            // The entry itself may be in a damaged frame.
            Record::CommittedHint(hint) => {
                let committed = Knowledge::decode(hint).committed;
                if let Some(id) = committed.filter(|it| Some(it.index) > self.last_index()) {
                    self.extend_to(id.leader_id.term, id.index);
                }
            }
            _ => {}
        }
    }

    fn truncate_after(&mut self, index: Option<u64>) {
        let kept = index.max(self.saved_index);
        if kept < self.last_index() {
            let runs = std::mem::take(&mut self.runs);
            self.runs = kept.map_or_default(|index| through(runs, index));
        }
    }

    fn extend_to(&mut self, term: u64, last: u64) -> &mut Run {
        let run = self.runs.pop_if(|it| it.term == term);
        let run = run.unwrap_or(Run::of(term, last));
        self.runs.push_mut(Run { last, ..run })
    }

    /// By Raft's log matching, the runs before the last sample need no comparison.
    fn is_within(&self, committed: &[Run], sample_at: impl Fn(u64) -> Option<(u64, u32)>) -> bool {
        let sampled = self.runs.iter().rposition(|it| it.sample.is_some());
        self.runs.iter().skip(sampled.unwrap_or(0)).all(|run| {
            let own = committed.iter().find(|it| it.has(run.term, run.last));
            own.is_some_and(|own| {
                let is_equal = |(index, _)| [own.sample, sample_at(index)].contains(&run.sample);
                run.sample.is_none_or(is_equal)
            })
        })
    }
}

impl TermHistory {
    /// Whether this node's committed entries certainly include all of those writes. Blocks.
    pub(crate) fn includes(&self, former: &FormerLog) -> bool {
        let sample_at = |index: u64| self.0.as_ref()?.sample(index, index.saturating_add(1));
        former.is_within(&self.runs(), sample_at)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use holdfast_wal::{Entry, EntryKind};

    use super::*;
    use crate::types::codec::KIND_BLANK;

    /// `2.5a` is a proposal of term 2 at index 5, `2.5-` a blank entry, `2.5!` a commit hint, and `0.5<` truncates.
    fn record(word: &str) -> Record {
        let (position, what) = word.split_at(word.len() - 1);
        let (term, index) = position.split_once('.').expect(word);
        let [term, index] = [term, index].map(|it| it.parse::<u64>().expect(word));
        match what {
            "<" => Record::TruncateAfter(Some(index)),
            "!" => Record::CommittedHint([term, index].map(u64::to_le_bytes).concat().into()),
            _ => Record::Entry(Entry {
                index,
                term,
                kind: EntryKind(if what == "-" { KIND_BLANK } else { KIND_NORMAL }),
                payload: Bytes::copy_from_slice(what.as_bytes()),
            }),
        }
    }

    fn sample(index: u64, payload: &str) -> Option<(u64, u32)> {
        Some((index, crc32fast::hash(payload.as_bytes())))
    }

    fn run(term: u64, first: u64, last: u64, payload: &str) -> Run {
        Run {
            term,
            first,
            last,
            sample: sample(first + 1, payload),
        }
    }

    #[test]
    fn only_a_log_with_an_equal_proposal_and_no_further_one_is_within_the_cluster() {
        let committed = [run(1, 0, 3, "a"), run(2, 4, 7, "b")];
        let logged = |index| sample(index, "c").filter(|_| index == 6);
        for (saved, words, is_within) in [
            (None, "", true),
            (None, "1.1a 1.2x 2.4- 2.5b 2.6c 2.6!", true),
            (None, "1.1a 1.2x 3.3-", true),
            (None, "1.1a 2.4- 2.5x", false),
            (None, "1.1a 1.4x", false),
            (None, "1.1a 1.4x 0.3<", true),
            (None, "1.1a 1.4x 2.4-", true),
            (None, "2.5b 2.8x", false),
            (None, "2.5b 2.8!", false),
            (None, "2.5b 3.6!", false),
            (None, "2.6c", true),
            (None, "2.7x", false),
            (Some(run(2, 4, 6, "b")), "1.4x 0.3< 2.6c 2.7x", true),
            (Some(run(2, 4, 6, "x")), "", false),
            (Some(run(2, 4, 9, "b")), "2.5b", false),
        ] {
            let mut former = FormerLog::after(Vec::from_iter(saved));
            for word in words.split_whitespace() {
                former.take(record(word));
            }
            let found = former.is_within(&committed, logged);
            assert_eq!(found, is_within, "{saved:?} {words}");
        }
    }
}
