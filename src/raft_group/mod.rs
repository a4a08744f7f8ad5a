//! One Raft group and the data that it replicates. A process is a member of one group.
//!
//! [`RaftGroup`] owns the state. Each module below owns one part of it, and none of them sees a
//! client connection: the tasks that connect the two are in `node::tasks`.
//!
//! | module | job |
//! |---|---|
//! | `replication` | turns effects into log entries, and committed entries into state |
//! | `role` | whether this node leads, follows or loads, and whether it may log |
//! | `group_commit` | decides when the open batch is sealed |
//! | `savepoint` | rolls the open batch back to the start of a transaction or script |
//! | `snapshots`, `loading` | take a snapshot; load one and replay the log |
//! | `purges` | which purges of the history were requested and done |
//! | `leadership` | tracks a leadership transfer |
//! | `clock` | the log's time, and its distance from the wall clock |
//! | `peer_options` | turns the cluster options into Raft's peer options |
//! | `consistency` | makes the nodes compare their data |
//! | `format_level` | decides when the leader raises the format level |
//! | `blocked`, `watch` | which sessions wait for a key, or watch one |
//! | `sync_waits`, `read_index` | which sessions wait for followers, or for this node to catch up |

pub(crate) mod blocked;
pub(crate) mod clock;
pub(crate) mod consistency;
pub(crate) mod format_level;
pub(crate) mod group_commit;
pub(crate) mod leadership;
pub(crate) mod loading;
pub(crate) mod peer_options;
pub(crate) mod purges;
pub(crate) mod read_index;
pub mod replication;
pub(crate) mod role;
pub mod savepoint;
pub(crate) mod snapshots;
pub(crate) mod sync_waits;
pub(crate) mod watch;

use std::collections::BTreeSet;

use holdfast_engine::commands::CommandTable;
use holdfast_engine::ledger::volumes;
use holdfast_engine::{Engine, Keyspace};
use holdfast_ledger::volume::VolumeName;
use holdfast_raft::{Event, FormatLevels, InitialImport, Raft};

use crate::storage::volumes::Store;
use blocked::BlockedKeys;
use clock::LeaderClock;
use consistency::ConsistencyCheck;
use group_commit::GroupCommit;
use leadership::Leadership;
use loading::Loading;
use purges::Purges;
use read_index::ReadIndexWaits;
use replication::{Change, Replication, ReplicationError};
use snapshots::Snapshots;
use sync_waits::SyncWaits;
use watch::Watches;

/// The keyspace, the replicated log behind it, and everything that waits on either.
#[derive(Debug)]
pub(crate) struct RaftGroup {
    keyspace: Keyspace,
    /// The engine's commands, which replay the effects in the log.
    replay_table: CommandTable,
    replication: Replication,
    group_commit: GroupCommit,
    clock: LeaderClock,
    snapshots: Snapshots,
    purges: Purges,
    loading: Loading,
    leadership: Leadership,
    consistency: ConsistencyCheck,
    format_levels: FormatLevels,
    initial_import: InitialImport,
    blocked: BlockedKeys,
    watches: Watches,
    sync_waits: SyncWaits,
    read_index_waits: ReadIndexWaits,
}

impl RaftGroup {
    /// A group that has applied no log entry yet.
    pub(crate) fn new(keyspace: Keyspace, replication: Replication) -> Self {
        Self {
            keyspace,
            replay_table: CommandTable::default(),
            replication,
            group_commit: GroupCommit::default(),
            clock: LeaderClock::start(),
            snapshots: Snapshots::default(),
            purges: Purges::default(),
            loading: Loading::default(),
            leadership: Leadership::default(),
            consistency: ConsistencyCheck::default(),
            format_levels: FormatLevels::default(),
            initial_import: InitialImport::default(),
            blocked: BlockedKeys::default(),
            watches: Watches::default(),
            sync_waits: SyncWaits::default(),
            read_index_waits: ReadIndexWaits::default(),
        }
    }

    /// The format levels of the data directory and of the peers.
    pub(crate) const fn format_levels(&self) -> &FormatLevels {
        &self.format_levels
    }

    /// Shares the format levels with Raft.
    pub(crate) fn set_format_levels(&mut self, format_levels: FormatLevels) {
        self.format_levels = format_levels;
    }

    /// Whether the cluster was bootstrapped for an import, and which nodes have a source.
    pub(crate) const fn initial_import(&self) -> &InitialImport {
        &self.initial_import
    }

    /// Shares that knowledge with Raft.
    pub(crate) fn set_initial_import(&mut self, initial_import: InitialImport) {
        self.initial_import = initial_import;
    }

    pub(crate) const fn purges(&self) -> &Purges {
        &self.purges
    }

    pub(crate) const fn purges_mut(&mut self) -> &mut Purges {
        &mut self.purges
    }

    /// The sequence number of the last committed batch.
    pub(crate) fn committed(&self) -> u64 {
        self.replication.committed()
    }

    /// Whether the group has members besides this node.
    pub(crate) fn has_other_members(&self) -> bool {
        self.raft().membership().nodes.len() > 1
    }

    /// Sets the time that commands see.
    pub(crate) fn update_time(&mut self) {
        clock::update_keyspace(self);
    }

    /// The engine, which changes the keyspace and records the effects in the open batch.
    pub(crate) const fn engine(&mut self) -> Engine<'_> {
        Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.replication.effects,
        }
    }

    /// The engine, together with the commands that log entries may contain.
    pub(crate) const fn engine_with_replay_table(&mut self) -> (Engine<'_>, &CommandTable) {
        let engine = Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.replication.effects,
        };
        (engine, &self.replay_table)
    }

    /// Seals the open batch and proposes it to Raft, unless too many batches are in flight.
    pub(crate) fn seal_batch(&mut self) {
        self.replication.seal(&mut self.keyspace);
    }

    /// The size of the open batch, with an estimate for the entries that change streams will add.
    pub(crate) fn open_batch_bytes(&self) -> usize {
        self.replication.effects.bytes() + self.keyspace.pending_changes_bytes()
    }

    /// Applies one Raft event.
    ///
    /// # Errors
    /// The log has failed or this node has diverged from it: the process must exit.
    pub(crate) fn apply(&mut self, event: Event) -> Result<Option<Change>, ReplicationError> {
        self.replication
            .on_event(event, &mut self.keyspace, &self.replay_table)
    }

    /// Fences a leader whose lease has expired, and resumes it when the lease is renewed.
    pub(crate) fn check_lease(&mut self) -> Option<Change> {
        self.replication.check_lease(&self.keyspace)
    }

    /// Rolls back the open batch, which an interrupted script has left incomplete.
    pub(crate) fn discard_open_batch(&mut self) {
        if self
            .replication
            .drop_open_batch(&mut self.keyspace)
            .is_some()
        {
            snapshots::capture::abort_if_uncommitted(self);
        }
    }

    /// The files with the ledgers' old entries.
    pub(crate) const fn volumes(&self) -> &Store {
        &self.replication.volumes
    }

    /// The memory of the volumes that have no file yet. Their files will be smaller.
    pub(crate) fn unwritten_volume_bytes(&self) -> u64 {
        let unwritten = self.keyspace.volumes.to_write();
        unwritten.map(|it| it.bytes() as u64).sum()
    }

    /// The volumes that must have a file now, sorted.
    pub(crate) fn owed_volumes(&self) -> Vec<VolumeName> {
        let unwritten = self.keyspace.volumes.to_write();
        let unwritten: BTreeSet<_> = unwritten.map(|it| it.volume.name()).collect();
        let mut names = volumes::of_all_ledgers(&self.keyspace);
        names.retain(|it| !unwritten.contains(it));
        names
    }

    pub(crate) const fn raft(&self) -> &Raft {
        self.replication.raft()
    }

    pub(crate) const fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    pub(crate) const fn keyspace_mut(&mut self) -> &mut Keyspace {
        &mut self.keyspace
    }

    pub(crate) const fn replication(&self) -> &Replication {
        &self.replication
    }

    pub(crate) const fn replication_mut(&mut self) -> &mut Replication {
        &mut self.replication
    }

    pub(crate) const fn group_commit(&self) -> &GroupCommit {
        &self.group_commit
    }

    pub(crate) const fn group_commit_mut(&mut self) -> &mut GroupCommit {
        &mut self.group_commit
    }

    pub(crate) const fn clock_mut(&mut self) -> &mut LeaderClock {
        &mut self.clock
    }

    pub(crate) const fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    pub(crate) const fn snapshots_mut(&mut self) -> &mut Snapshots {
        &mut self.snapshots
    }

    pub(crate) const fn loading(&self) -> &Loading {
        &self.loading
    }

    pub(crate) const fn loading_mut(&mut self) -> &mut Loading {
        &mut self.loading
    }

    pub(crate) const fn leadership(&self) -> &Leadership {
        &self.leadership
    }

    pub(crate) const fn leadership_mut(&mut self) -> &mut Leadership {
        &mut self.leadership
    }

    pub(crate) const fn blocked(&self) -> &BlockedKeys {
        &self.blocked
    }

    pub(crate) const fn blocked_mut(&mut self) -> &mut BlockedKeys {
        &mut self.blocked
    }

    pub(crate) const fn watches(&self) -> &Watches {
        &self.watches
    }

    pub(crate) const fn watches_mut(&mut self) -> &mut Watches {
        &mut self.watches
    }

    pub(crate) const fn sync_waits(&self) -> &SyncWaits {
        &self.sync_waits
    }

    pub(crate) const fn read_index_waits_mut(&mut self) -> &mut ReadIndexWaits {
        &mut self.read_index_waits
    }
}
