//! Reconciles the snapshot with the log at startup, before openraft sees either.
//!
//! Afterwards the log continues from the snapshot's last entry, or the node refuses to start.

use holdfast_wal::mutants::{Mutant, has};

use crate::storage::log_store::LogStore;
use crate::types::LogId;
use crate::types::error::log_failed;
use crate::{RaftError, SnapshotPosition};

/// Resets the log if the snapshot reached the disk before the log did.
///
/// In a cluster, entries can be committed by other nodes, and applied and snapshotted here, before
/// the local log has synced them. After a power failure the log may end early, or hold an earlier
/// leader's entries at those indexes. By Raft's log matching property nothing after such an entry
/// was committed, so the log is discarded as for a snapshot from the leader.
pub(super) fn catch_up(
    store: &LogStore,
    snapshot: Option<&SnapshotPosition>,
) -> Result<(), RaftError> {
    if has(Mutant::OvertakenLogKept) {
        return Ok(());
    }
    // A vote is synced before any entry of its term is accepted. A log without that vote has lost
    // more than a power failure explains.
    let may_be_ahead = |snapshot: &&SnapshotPosition| {
        snapshot.membership.nodes.len() > 1
            && !store.is_uninitialized()
            && store.current_term() >= snapshot.term
    };
    let Some(snapshot) = snapshot.filter(may_be_ahead) else {
        return Ok(());
    };
    let (last, purged) = store.ends();
    let is_purged = purged.is_some_and(|purged| snapshot.index <= purged.index);
    if is_purged || store.term_at(snapshot.index) == Some(snapshot.term) {
        return Ok(());
    }
    tracing::info!(
        snapshot_index = snapshot.index,
        last_index = last.map(|last| last.index),
        "the snapshot is ahead of the log; resetting the log to it"
    );
    store
        .reset_to(LogId::new(snapshot.term.into(), snapshot.index))
        .map_err(|error| log_failed("resetting the log to the snapshot", error))
}

/// Checks that the log continues where the snapshot ends. A node never starts with partial data.
pub(super) fn check(
    store: &LogStore,
    snapshot: Option<&SnapshotPosition>,
) -> Result<(), RaftError> {
    let refuse = |reason: String| Err(RaftError::Gap(reason));
    let (_, purged) = store.ends();
    let purged_end = purged.map_or(0, |purged| purged.index.saturating_add(1));
    let Some(snapshot) = snapshot else {
        return if purged_end == 0 {
            Ok(())
        } else {
            refuse(format!(
                "the snapshot is gone: the first {purged_end} entries were purged from the log and cannot be restored without it"
            ))
        };
    };
    if store.is_uninitialized() {
        return refuse(format!(
            "the log is gone: found a snapshot up to entry {}, but no log",
            snapshot.index
        ));
    }
    if snapshot.index.saturating_add(1) < purged_end {
        return refuse(format!(
            "entries are missing: the snapshot ends at entry {}, but the log starts at entry {purged_end}",
            snapshot.index
        ));
    }
    let logged = if snapshot.index < purged_end {
        purged.map(|purged| purged.leader_id.term)
    } else {
        store.term_at(snapshot.index)
    };
    match logged {
        Some(term) if term != snapshot.term => refuse(format!(
            "entry {} has term {term} in the log and term {} in the snapshot",
            snapshot.index, snapshot.term
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use openraft::storage::{IOFlushed, RaftLogStorage as _};

    use super::*;
    use crate::storage::log_store::tests::{open, run};
    use crate::types::{EntryPayload, LeaderId, LogEntry, Vote};
    use crate::{Membership, Node};

    /// Entries 0 to 9 of term 3, on a node that follows the leader of term 4.
    async fn fill(store: &mut LogStore) {
        let leader_id = LeaderId {
            term: 4,
            voted_for: 2,
        };
        let vote = Vote {
            leader_id,
            committed: true,
        };
        let entries = (0..10).map(|index| LogEntry {
            log_id: LogId::new(3.into(), index),
            payload: EntryPayload::Blank { leader: 1 },
        });
        let appended = store.append(entries, IOFlushed::noop()).await;
        appended.expect("the log works");
        store.save_vote(&vote).await.expect("the log works");
    }

    #[test]
    fn the_log_is_reset_only_for_a_snapshot_that_can_be_ahead_of_it() {
        for (nodes_count, term, index, end, why) in [
            (3, 3, 5, Some(10), "they agree"),
            (3, 4, 5, Some(6), "a truncation was not synced"),
            (3, 2, 5, Some(6), "the same, of a later leader's entries"),
            (3, 4, 20, Some(21), "entries were not synced"),
            (3, 5, 5, None, "a vote would have been synced"),
            (
                1,
                4,
                5,
                None,
                "a single node commits only what it has synced",
            ),
        ] {
            let dir = tempfile::tempdir().expect("a directory");
            let mut store = open(&dir);
            run(fill(&mut store));
            let snapshot = SnapshotPosition {
                index,
                term,
                membership: Membership {
                    voters: vec![(1..=nodes_count).collect()],
                    nodes: (1..=nodes_count).map(|id| (id, Node::default())).collect(),
                },
                membership_index: 0,
                membership_term: 0,
            };
            catch_up(&store, Some(&snapshot)).expect("the log works");
            let checked = check(&store, Some(&snapshot)).map(|()| store.end());
            assert_eq!(checked.ok(), end, "{why}");
        }
    }
}
