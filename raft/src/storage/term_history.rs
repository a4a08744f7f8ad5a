//! Which terms this node's committed entries have, also those that the log has purged. Two nodes of
//! one database agree on that, so a node can tell whether a leader's snapshot contains its own
//! entries. See "Committed entries stay" in `docs/internals/invariants.md`.
//!
//! The history may have gaps, and the file may be lost. That only leaves a contradiction unnoticed.

mod former;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use holdfast_wal::durable;
use serde::{Deserialize, Serialize};

use crate::storage::log_store::LogStore;
use crate::types::runtime::run_blocking;
use crate::types::{EntryPayload, LogId};

pub use former::FormerLog;

/// The file in the data directory, and the one from which it is renamed.
pub(crate) const FILES: [&str; 2] = ["committed-terms", "committed-terms.tmp"];

/// How many of the latest terms are kept.
const RUNS_COUNT_MAX: usize = 1024;
/// Among how many entries a sample is sought. Only a blank entry and memberships precede it.
const SAMPLED_COUNT_MAX: u64 = 8;
/// How much is read for that, beyond the first entry.
const SAMPLED_BYTES_MAX: usize = 2 << 20;

/// Consecutive committed entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    term: u64,
    first: u64,
    last: u64,
    /// The index and the CRC-32 of its first proposal. Nodes on old copies may begin the same term
    /// at the same index, but do not propose the same.
    sample: Option<(u64, u32)>,
}

impl Run {
    /// A single entry.
    pub(crate) const fn of(term: u64, index: u64) -> Self {
        Self {
            term,
            first: index,
            last: index,
            sample: None,
        }
    }

    pub(crate) const fn term(&self) -> u64 {
        self.term
    }

    fn has(&self, term: u64, index: u64) -> bool {
        self.term == term && (self.first..=self.last).contains(&index)
    }

    /// The first index of this run that cannot be in one log with `other`.
    fn contradiction(&self, other: &Self) -> Option<u64> {
        match self.term.cmp(&other.term) {
            std::cmp::Ordering::Less => {
                (self.last >= other.first).then_some(self.first.max(other.first))
            }
            std::cmp::Ordering::Greater => (self.first <= other.last).then_some(self.first),
            std::cmp::Ordering::Equal => {
                let (own, theirs) = self.sample.zip(other.sample)?;
                (own.0 == theirs.0 && own.1 != theirs.1).then_some(own.0)
            }
        }
    }
}

/// The history of a node with peers. Clones share it, and the default is always empty.
#[derive(Clone, Default)]
pub(crate) struct TermHistory(Option<Arc<Source>>);

struct Source {
    store: LogStore,
    dir: PathBuf,
    dir_id: [u8; 16],
    /// Earlier entries are not read: they may lie in segments that the start has skipped.
    readable_from: u64,
    runs: Mutex<Vec<Run>>,
    /// Held while the file is written.
    saving: tokio::sync::Mutex<()>,
}

impl TermHistory {
    /// Reads the file, unless it does not fit the log. `snapshot` is the index that the node starts from.
    pub(crate) fn open(
        store: &LogStore,
        (dir, dir_id): (&Path, [u8; 16]),
        snapshot: Option<u64>,
    ) -> Self {
        let bytes = fs::read(dir.join(FILES[0])).unwrap_or_default();
        let mut runs = decode(&bytes, dir_id).unwrap_or_default();
        let (last, purged) = store.ends();
        let run_of = |it: LogId| Run::of(it.leader_id.term, it.index);
        let ends = Vec::from_iter([purged, last].into_iter().flatten().map(run_of));
        if first_contradiction(&runs, &ends).is_some()
            || runs.last().map(|it| it.last) > last.map(|it| it.index)
        {
            runs.clear();
        }
        Self(Some(Arc::new(Source {
            store: store.clone(),
            dir: dir.to_owned(),
            dir_id,
            readable_from: snapshot.map_or(0, |index| index.saturating_add(1)),
            runs: Mutex::new(runs),
            saving: tokio::sync::Mutex::default(),
        })))
    }

    /// Removes the file, before committed entries are given up.
    pub(crate) fn discard(dir: &Path) -> io::Result<()> {
        match fs::remove_file(dir.join(FILES[0])) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| durable::sync_directory(dir)),
        }
    }

    /// All runs up to the last committed entry, oldest first.
    pub(crate) fn runs(&self) -> Vec<Run> {
        let Some(source) = &self.0 else {
            return Vec::new();
        };
        let mut runs = source.runs.lock().unwrap_or_else(PoisonError::into_inner);
        source.extend(&mut runs);
        runs.clone()
    }

    /// The first committed entry of this node that a node with the runs `theirs` cannot have.
    pub(crate) fn first_contradiction(&self, theirs: &[Run]) -> Option<u64> {
        first_contradiction(&self.runs(), theirs)
    }

    /// Whether this node knows that the entry is committed.
    pub(crate) fn contains(&self, term: u64, index: u64) -> bool {
        self.runs().iter().any(|it| it.has(term, index))
    }

    /// Continues with the history of a snapshot that ends at `index` and has been installed.
    pub(crate) fn adopt(&self, theirs: Vec<Run>, index: u64) {
        let Some(source) = self.0.as_ref().filter(|_| !theirs.is_empty()) else {
            return;
        };
        *source.runs.lock().unwrap_or_else(PoisonError::into_inner) = through(theirs, index);
        self.save(index);
    }

    /// Takes the history of the snapshot that ends at `index`, before the log may purge those entries.
    /// The file is written in the background, because a hanging disk must not hold up the caller.
    pub(crate) fn save(&self, index: u64) {
        let Some(source) = self.0.clone() else { return };
        let bytes = encode(&through(self.runs(), index), source.dir_id);
        let [path, temporary] = FILES.map(|name| source.dir.join(name));
        tokio::spawn(async move {
            let _turn = source.saving.lock().await;
            let saving = run_blocking(move || Ok(durable::replace(&path, &temporary, &bytes)?));
            if let Err(error) = saving.await {
                tracing::warn!(%error, "cannot write the file {}", FILES[0]);
            }
        });
    }
}

impl Source {
    /// Adds what the log has committed since the last run.
    fn extend(&self, runs: &mut Vec<Run>) {
        let Some(committed) = self.store.knowledge().committed else {
            return;
        };
        let (_, purged) = self.store.ends();
        let term_at = |index| match purged {
            Some(purged) if purged.index == index => Some(purged.leader_id.term),
            _ => self.store.term_at(index),
        };
        let known_end = runs.last().map_or(0, |it| it.last.saturating_add(1));
        let mut next = known_end.max(purged.map_or(0, |it| it.index));
        while let Some(term) = term_at(next).filter(|_| next <= committed.index) {
            let (mut last, mut beyond) = (next, committed.index.saturating_add(1));
            while beyond - last > 1 {
                match last.midpoint(beyond) {
                    middle if term_at(middle) == Some(term) => last = middle,
                    middle => beyond = middle,
                }
            }
            let mut run = runs
                .pop_if(|it| it.term == term)
                .unwrap_or(Run::of(term, next));
            run.last = last;
            let sampled_end = beyond.min(run.first.saturating_add(SAMPLED_COUNT_MAX));
            run.sample = run.sample.or_else(|| self.sample(next, sampled_end));
            runs.push(run);
            next = beyond;
        }
        runs.drain(..runs.len().saturating_sub(RUNS_COUNT_MAX));
    }

    fn sample(&self, start: u64, end: u64) -> Option<(u64, u32)> {
        let start = start.max(self.readable_from);
        self.store.term_at(start)?;
        let entries = self.store.read(start, end, SAMPLED_BYTES_MAX).ok()?;
        entries.iter().find_map(|entry| match &entry.payload {
            EntryPayload::Normal(it) => Some((entry.log_id.index, crc32fast::hash(&it.0))),
            EntryPayload::Blank { .. } | EntryPayload::Membership(_) => None,
        })
    }
}

fn first_contradiction(own: &[Run], theirs: &[Run]) -> Option<u64> {
    let of_run = |run: &Run| theirs.iter().filter_map(|it| run.contradiction(it)).min();
    own.iter().find_map(of_run)
}

fn through(mut runs: Vec<Run>, index: u64) -> Vec<Run> {
    runs.retain(|it| it.first <= index);
    if let Some(run) = runs.last_mut() {
        run.last = run.last.min(index);
        run.sample.take_if(|(at, _)| *at > index);
    }
    runs
}

/// JSON, and a line with a CRC-32. That covers the directory's id too, because an older release
/// leaves the file behind when it empties the directory.
fn encode(runs: &[Run], dir_id: [u8; 16]) -> Vec<u8> {
    let json = serde_json::to_string(runs).expect("numbers always serialize");
    let checksum = crc32fast::hash(&[&dir_id, json.as_bytes()].concat());
    format!("{json}\n{checksum:08x}\n").into_bytes()
}

fn decode(bytes: &[u8], dir_id: [u8; 16]) -> Option<Vec<Run>> {
    let runs: Vec<Run> = serde_json::from_slice(bytes.split(|it| *it == b'\n').next()?).ok()?;
    (encode(&runs, dir_id) == bytes).then_some(runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn run(term: u64, first: u64, last: u64, checksum: u32) -> Run {
        Run {
            term,
            first,
            last,
            sample: Some((first + 1, checksum)),
        }
    }

    #[test]
    fn two_histories_contradict_each_other_from_where_they_part() {
        let own = [run(1, 0, 49, 7), run(3, 50, 100, 8)];
        for (theirs, expected) in [
            (vec![], None),
            (vec![run(1, 0, 20, 7)], None),
            (vec![run(3, 50, 120, 8), run(4, 121, 900, 0)], None),
            (vec![Run::of(3, 70), Run::of(9, 5000)], None),
            (vec![run(3, 50, 80, 8), run(4, 81, 900, 0)], Some(81)),
            (vec![run(1, 0, 30, 7), run(3, 31, 900, 0)], Some(31)),
            (vec![run(1, 0, 60, 7)], Some(50)),
            (vec![run(3, 50, 200, 9), run(4, 201, 900, 0)], Some(51)),
        ] {
            assert_eq!(first_contradiction(&own, &theirs), expected, "{theirs:?}");
        }
    }

    #[test]
    fn the_file_keeps_its_format_and_damage_is_noticed() {
        let runs = through(vec![run(1, 0, 49, 7), run(3, 50, 100, 8)], 50);
        let json = r#"[{"term":1,"first":0,"last":49,"sample":[1,7]},{"term":3,"first":50,"last":50,"sample":null}]"#;
        let checksum = crc32fast::hash(&[&[1; 16], json.as_bytes()].concat());
        let file = format!("{json}\n{checksum:08x}\n");
        assert_eq!(decode(file.as_bytes(), [1; 16]), Some(runs));
        assert_eq!(decode(file.as_bytes(), [2; 16]), None);
        assert_eq!(
            decode(file.replacen("49", "48", 1).as_bytes(), [1; 16]),
            None
        );
    }
}
