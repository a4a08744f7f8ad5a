//! Makes lost volumes again from an earlier snapshot and the log after it, on another thread.
//!
//! It loads and replays only the keys of their ledgers, and ignores an effect that fails for lack of other state.
//! That is safe, because a volume's name covers all of its entries.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use holdfast_engine::Keyspace;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::effects::{Piece, next_piece};
use holdfast_engine::keyspace::Replacement;
use holdfast_engine::ledger::is_key_of;
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_ledger::volume::VolumeName;
use holdfast_raft::{EntryKind, Raft};
use tracing::debug;

use super::apply::check_chain;
use super::{Replication, ReplicationError};
use crate::storage::snapshot::{files, reader};
use crate::storage::volumes::Store;
use crate::storage::volumes::files::named_by_file;

/// The job. It shares no data with the command thread.
#[derive(Debug)]
pub(crate) struct Remake {
    raft: Raft,
    dir: PathBuf,
    volumes: Store,
    /// The index after the last committed entry.
    end: u64,
    empty: Replacement,
    ledgers: BTreeSet<Vec<u8>>,
    /// Those that it has not made yet.
    lost: BTreeSet<VolumeName>,
}

impl Replication {
    /// Prepares to make these volumes, each of which comes with its ledger.
    pub(crate) fn begin_remake(
        &self,
        keyspace: &Keyspace,
        lost: Vec<(Vec<u8>, VolumeName)>,
    ) -> Remake {
        let (ledgers, lost) = lost.into_iter().unzip();
        Remake {
            raft: self.raft.clone(),
            dir: self.dir.clone(),
            volumes: self.volumes.clone(),
            end: self.applied_end(),
            empty: keyspace.replacement(),
            ledgers,
            lost,
        }
    }
}

impl Remake {
    /// Starts from each snapshot that precedes a lost volume, newest first, and at last from the log's first entry. Blocks.
    pub(crate) fn run(mut self) {
        for snapshot in files::list(&self.dir).unwrap_or_default() {
            let named = named_by_file(&snapshot.path).unwrap_or_default();
            if self.lost.iter().any(|it| named.binary_search(it).is_err()) {
                self.start_from(&snapshot.path);
                // The later entries have made all that they can.
                self.end = self.end.min(snapshot.index + 1);
            }
        }
        self.replay_from(0, self.empty.keyspace().replacement(), Lineage::default());
    }

    fn start_from(&mut self, path: &Path) {
        let empty = self.empty.keyspace().replacement();
        match reader::load_some(path, &|key| self.has_key(key), empty) {
            Ok((data, at)) => {
                self.replay_from(at.position.index + 1, data, Lineage::from(at.batch));
            }
            Err(error) => debug!(%error, "cannot load a snapshot to make a volume again"),
        }
    }

    fn replay_from(&mut self, mut next: u64, mut data: Replacement, mut lineage: Lineage) {
        let table = CommandTable::default();
        let mut replay_all = || -> Result<(), ReplicationError> {
            while next < self.end && !self.lost.is_empty() {
                for entry in self.raft.read(next..self.end)? {
                    next = entry.index + 1;
                    let EntryKind::Normal(payload) = entry.kind else {
                        continue;
                    };
                    match check_chain(&mut lineage, entry.index, entry.term, &payload)? {
                        Verdict::Valid { time_ms, body, .. } => {
                            self.for_each_own_effect(&body.joined(), |it| {
                                drop(data.replay(&table, it, time_ms));
                            });
                            self.write_lost(&mut data);
                        }
                        Verdict::Incomplete => lineage.join_received(),
                        Verdict::Void(_) => {}
                    }
                }
            }
            Ok(())
        };
        if let Err(error) = replay_all() {
            debug!(%error, "cannot read the log to make a volume again");
        }
    }

    /// Each comes as the body of a batch.
    fn for_each_own_effect(&self, mut body: &[u8], mut each: impl FnMut(&[u8])) {
        let (mut words, mut database): (_, &[u8]) = (Vec::new(), b"");
        while let Ok((piece, len)) = next_piece(body, &mut words) {
            let (bytes, rest) = body.split_at(len);
            match piece {
                Piece::Database(_) => database = bytes,
                Piece::Command if words.get(1).is_some_and(|it| self.has_key(it)) => {
                    each(&[database, bytes].concat());
                }
                Piece::Command => {}
            }
            body = rest;
            words.clear();
        }
    }

    fn has_key(&self, key: &[u8]) -> bool {
        self.ledgers.iter().any(|it| is_key_of(it, key))
    }

    /// Frees all volumes that the replay has made.
    fn write_lost(&mut self, data: &mut Replacement) {
        for made in std::mem::take(data.volumes_mut()).to_write() {
            if self.lost.remove(&made.volume.name())
                && let Err(error) = self.volumes.write(made)
            {
                debug!(%error, "cannot write a volume that was made again");
            }
        }
    }
}
