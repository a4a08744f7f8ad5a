//! When a sole voter's batch counts as committed before Raft delivers it.

use std::time::Duration;

use holdfast_config::ReplicationLimits;
use holdfast_engine::Keyspace;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::values::encodings::Encodings;
use holdfast_raft::{Event, Events, Options, Raft, Rejection};
use tokio::time::Instant;

use super::{Change, Phase, Replication};
use crate::storage::identity::Owner;

const TIMEOUT: Duration = Duration::from_secs(30);

/// A sole voter. Its events are applied only when a test asks for them.
struct Node {
    _dir: tempfile::TempDir,
    events: Events,
    replication: Replication,
    keyspace: Keyspace,
    table: CommandTable,
}

impl Node {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let owner = Owner {
            log_id: [7; 16],
            ..Owner::default()
        };
        let options = Options::new(1, dir.path().to_owned(), owner.log_id);
        let (raft, events) = Raft::start(options).expect("a new log");
        let limits = ReplicationLimits::default();
        let replication = Replication::new(raft, limits, dir.path().to_owned(), owner);
        let mut node = Self {
            _dir: dir,
            events,
            replication,
            keyspace: Keyspace::new(1, Encodings::default(), 1),
            table: CommandTable::default(),
        };
        node.apply_until(|replication| replication.phase() == Phase::Leading);
        node
    }

    fn apply_until(&mut self, condition: impl Fn(&Replication) -> bool) {
        let began = Instant::now();
        while !condition(&self.replication) {
            assert!(began.elapsed() < TIMEOUT, "timed out waiting for an event");
            let mut drained = Vec::new();
            self.events.drain(&mut drained);
            for event in drained {
                self.apply(event);
            }
            std::thread::yield_now();
        }
    }

    fn apply(&mut self, event: Event) -> Option<Change> {
        self.replication
            .apply_event(event, &mut self.keyspace, &self.table)
            .expect("replication has not failed")
    }

    /// Proposes a batch. Returns its sequence number and the event that reports its sync.
    fn propose(&mut self) -> (u64, Event) {
        let set: [&[u8]; 3] = [b"SET", b"key", b"value"];
        self.replication.effects.push(DatabaseIndex(0), &set);
        self.replication.seal(&mut self.keyspace);
        let batch = self.replication.in_flight.back().expect("it is in flight");
        let payload = batch.entries.last().expect("it has a part").clone();
        (batch.id.seq, Event::Decided { payload })
    }
}

#[test]
fn a_synced_batch_commits_before_it_is_delivered() {
    let mut node = Node::start();
    let (first, _) = node.propose();
    let (second, synced) = node.propose();
    assert!(node.replication.committed() < first);
    assert_eq!(node.apply(synced), Some(Change::Committed));
    assert_eq!(node.replication.committed(), second);
    assert!(
        !node.replication.is_applied_through(first),
        "a snapshot's position needs the delivered entry"
    );
    // The two committed batches no longer count against the limit.
    let (last, _) = node.propose();
    assert_eq!(node.replication.in_flight.len(), 3);
    node.propose();
    let in_flight_count = node.replication.in_flight.len();
    assert_eq!(in_flight_count, 3, "a sole voter syncs one batch at a time");
    node.apply_until(|replication| replication.is_applied_through(last));
    assert_eq!(node.replication.committed(), last);
}

#[test]
fn the_read_index_covers_locally_committed_batches() {
    let mut node = Node::start();
    let before = node.replication.acknowledged_end();
    let (batch, synced) = node.propose();
    let began = Instant::now();
    while node.replication.raft.log_end() <= before {
        assert!(
            began.elapsed() < TIMEOUT,
            "timed out waiting for the append"
        );
        std::thread::yield_now();
    }
    assert_eq!(node.replication.acknowledged_end(), before);
    node.apply(synced);
    assert_eq!(node.replication.acknowledged_end(), before + 1);
    node.apply_until(|replication| replication.is_applied_through(batch));
    assert_eq!(node.replication.acknowledged_end(), before + 1);
}

#[test]
fn a_sync_after_a_rejected_batch_commits_nothing() {
    let mut node = Node::start();
    let (rejected, _) = node.propose();
    let (stale, synced) = node.propose();
    let reason = Rejection::Fenced;
    let token = rejected;
    node.apply(Event::Rejected { token, reason });
    assert_eq!(node.apply(synced.clone()), None);
    assert!(node.replication.committed() < rejected);
    // After the retry, the event may still refer to the first attempt with the same id.
    node.replication.propose_again();
    assert_eq!(node.apply(synced), None);
    node.apply_until(|replication| replication.committed() == stale);
    let (next, synced) = node.propose();
    node.apply(synced);
    assert_eq!(node.replication.committed(), next);
}

#[test]
fn a_sync_after_stepping_down_commits_nothing() {
    let mut node = Node::start();
    let (batch, synced) = node.propose();
    let term = node.replication.term();
    node.apply(Event::LeaderStopped { term });
    assert_eq!(node.apply(synced), None);
    assert!(node.replication.committed() < batch);
}

#[test]
#[should_panic(expected = "can still be rolled back")]
fn sealing_under_a_savepoint_panics() {
    let mut node = Node::start();
    node.keyspace.open_undo_log();
    node.propose();
}
