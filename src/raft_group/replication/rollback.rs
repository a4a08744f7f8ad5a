//! Rebuilds the keyspace from a snapshot and the committed log when this node's uncommitted batches
//! were superseded. See "Batch chain" in `docs/internals/invariants.md`.

use std::sync::Arc;

use holdfast_engine::Keyspace;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_raft::EntryKind;
use tracing::{error, warn};

use super::apply::ValidBatch;
use super::{Change, Phase, Replication, ReplicationError};
use crate::storage::snapshot::files;
use crate::storage::snapshot::reader::{self, LoadProgress};

impl Replication {
    /// Loads the newest readable snapshot that ends at or before `through`. Returns the index of
    /// the first entry to replay, which is 0 without a snapshot.
    fn load_newest_snapshot(&mut self, keyspace: &mut Keyspace, through: u64) -> u64 {
        let generations = files::list(&self.dir).unwrap_or_else(|error| {
            error!(%error, "cannot list the snapshots");
            Vec::new()
        });
        for generation in generations {
            if generation.index > through {
                continue;
            }
            let (encodings, empty) = (keyspace.encodings, keyspace.replacement());
            let progress = Arc::new(LoadProgress::default());
            match reader::load(
                &generation.path,
                reader::ReadMode::Start,
                &encodings,
                self.owner,
                &progress,
                empty,
            ) {
                Ok((replacement, snapshot)) => {
                    keyspace.install(replacement);
                    self.lineage = Lineage::from(snapshot.batch);
                    return snapshot.position.index + 1;
                }
                Err(error) => {
                    error!(path = %generation.path.display(), %error, "ALARM: a snapshot is damaged");
                }
            }
        }
        0
    }

    /// Drops the effects of the open batch, and the receipts that would confirm them.
    pub(crate) fn discard_effects(&mut self) {
        self.effects.take();
        self.receipts.discard();
    }

    /// Drops the open batch and the batches in flight. Any of them that did commit is replayed from
    /// the log like another leader's.
    pub(super) fn forget_uncommitted(&mut self) {
        self.in_flight.clear();
        self.in_flight_bytes = 0;
        self.discard_effects();
        self.must_propose_again = false;
    }

    /// Drops all uncommitted batches, and rebuilds the keyspace from the newest snapshot and the
    /// log through entry `through`, which must be the last entry that was checked.
    pub(crate) fn roll_back(
        &mut self,
        keyspace: &mut Keyspace,
        table: &CommandTable,
        through: u64,
    ) -> Result<Option<Change>, ReplicationError> {
        warn!(
            batches = self.in_flight.len(),
            "rolling back by replay: this node's uncommitted batches were superseded"
        );
        self.forget_uncommitted();
        self.phase = Phase::Following;
        keyspace.reset();
        let last_valid = std::mem::take(&mut self.lineage).last();
        let mut next = self.load_newest_snapshot(keyspace, through);
        while next <= through {
            let entries = self.raft.read(next..through + 1)?;
            for entry in entries {
                next = entry.index + 1;
                let EntryKind::Normal(payload) = entry.kind else {
                    continue;
                };
                let verdict = self.check_chain(entry.index, entry.term, &payload)?;
                if let Verdict::Valid { id, time_ms, body } = verdict {
                    let (term, index) = (entry.term, entry.index);
                    self.replay_batch(
                        &ValidBatch {
                            id,
                            time_ms,
                            body,
                            term,
                            index,
                        },
                        keyspace,
                        table,
                    )?;
                }
            }
        }
        // After a gap in the replay, every later batch would be skipped as stale.
        assert_eq!(
            self.lineage.last(),
            last_valid,
            "the rollback through entry {through} must end at the last committed batch"
        );
        self.tip = last_valid;
        Ok(Some(Change::RolledBack))
    }
}
