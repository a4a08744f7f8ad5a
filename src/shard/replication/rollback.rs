//! Rebuilding the keyspace from what is committed, when others' batches took the place of ours (RULES.md 2).

use std::sync::Arc;

use holdfast_engine::Keyspace;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::lineage::{Lineage, Verdict};
use holdfast_raft::EntryKind;
use tracing::{error, warn};

use super::{Change, Committed, Phase, Replication, ReplicationError};
use crate::storage::snapshot::files;
use crate::storage::snapshot::reader::{self, LoadProgress};

impl Replication {
    /// Puts the newest snapshot that can be read into the keyspace. Returns the entry behind it: the
    /// first of all, if there is none.
    fn install_snapshot(&mut self, keyspace: &mut Keyspace, through: u64) -> u64 {
        let generations = files::list(&self.dir).unwrap_or_else(|error| {
            error!(%error, "the snapshots cannot be listed");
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
                Ok((replacement, place)) => {
                    keyspace.install(replacement);
                    self.lineage = Lineage::from(place.batch);
                    return place.position.index + 1;
                }
                Err(error) => {
                    error!(path = %generation.path.display(), %error, "ALARM: a snapshot is damaged");
                }
            }
        }
        0
    }

    /// All that was executed and is not decided is void, or will be found in the log.
    pub(super) fn forget_uncommitted(&mut self) {
        self.queue.clear();
        self.queue_bytes = 0;
        self.effects.take();
        self.must_propose_again = false;
    }

    /// Others' batches took the place of ours: forget all that is not in the log, and rebuild the
    /// keyspace from the newest snapshot and the log up to `through`.
    pub(crate) fn roll_back(
        &mut self,
        keyspace: &mut Keyspace,
        table: &CommandTable,
        through: u64,
    ) -> Result<Option<Change>, ReplicationError> {
        warn!(
            batches = self.queue.len(),
            "rolling back by replay: other batches took the place of ours"
        );
        self.forget_uncommitted();
        self.phase = Phase::Following;
        keyspace.reset();
        self.lineage = Lineage::default();
        let mut next = self.install_snapshot(keyspace, through);
        while next <= through {
            let entries = self.raft.read(next..through + 1)?;
            for entry in entries {
                next = entry.index + 1;
                let EntryKind::Normal(payload) = entry.kind else {
                    continue;
                };
                let verdict = self.judge(entry.index, entry.term, &payload)?;
                if let Verdict::Valid { id, time_ms, body } = verdict {
                    let (term, index) = (entry.term, entry.index);
                    self.execute(
                        &Committed {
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
        self.tip = self.lineage.last();
        Ok(Some(Change::RolledBack))
    }
}
