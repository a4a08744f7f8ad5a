//! The names that public methods had in release 0.1.0. Each one calls the current method.

use holdfast_engine::Keyspace;
use holdfast_engine::commands::CommandTable;
use holdfast_raft::{Event, Node, PeerClocks};

use crate::shard::clock::LeaderClock;
use crate::shard::replication::{Change, Replication, ReplicationError};

impl Replication {
    #[doc(hidden)]
    pub fn learn(
        &mut self,
        event: Event,
        keyspace: &mut Keyspace,
        table: &CommandTable,
    ) -> Result<Option<Change>, ReplicationError> {
        self.apply_event(event, keyspace, table)
    }

    #[doc(hidden)]
    pub fn close(&mut self, keyspace: &mut Keyspace) {
        self.seal(keyspace);
    }

    #[doc(hidden)]
    pub fn lacks_room(&self) -> bool {
        self.is_log_full()
    }

    #[doc(hidden)]
    pub fn leader_now(&self) -> Option<&(u64, Node)> {
        self.live_leader()
    }

    #[doc(hidden)]
    pub fn committed_all(&self, seq: u64) -> bool {
        self.is_applied_through(seq)
    }

    #[doc(hidden)]
    pub fn executed(&self, keyspace: &Keyspace) -> u64 {
        self.executed_seq(keyspace)
    }

    #[doc(hidden)]
    pub fn watch_lease(&mut self, keyspace: &Keyspace) -> Option<Change> {
        self.check_lease(keyspace)
    }
}

impl LeaderClock {
    #[doc(hidden)]
    pub fn compare_with(&mut self, peers: PeerClocks) {
        self.set_peer_clocks(peers);
    }

    #[doc(hidden)]
    pub fn rise_to(&mut self, floor_ms: i64) {
        self.advance_to(floor_ms);
    }
}
