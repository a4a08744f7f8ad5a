//! What counts as decided before the log delivers it.

use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::values::encodings::Encodings;
use holdfast_raft::{Events, Options};

use super::*;

const PATIENCE: Duration = Duration::from_secs(30);

/// A node that leads alone. What its log says after that is learned when a test wishes it.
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
        let limits = ReplicationLimits {
            batches_in_flight_max: 3,
            ..ReplicationLimits::default()
        };
        let replication = Replication::new(raft, limits, dir.path().to_owned(), owner);
        let mut node = Self {
            _dir: dir,
            events,
            replication,
            keyspace: Keyspace::new(1, Encodings::default(), 1),
            table: CommandTable::default(),
        };
        node.learn_until(|replication| replication.phase() == Phase::Leading);
        node
    }

    fn learn_until(&mut self, is_so: impl Fn(&Replication) -> bool) {
        let began = Instant::now();
        while !is_so(&self.replication) {
            assert!(began.elapsed() < PATIENCE, "nothing comes any more");
            let mut drained = Vec::new();
            self.events.drain(&mut drained);
            for event in drained {
                self.learn(event);
            }
            std::thread::yield_now();
        }
    }

    fn learn(&mut self, event: Event) -> Option<Change> {
        self.replication
            .apply_event(event, &mut self.keyspace, &self.table)
            .expect("the node is well")
    }

    /// Proposes a batch; its name, and what the log says once it is durable.
    fn propose(&mut self) -> (u64, Event) {
        let set: [&[u8]; 3] = [b"SET", b"key", b"value"];
        self.replication.effects.push(DatabaseIndex(0), &set);
        self.replication.seal(&mut self.keyspace);
        let batch = self.replication.queue.back().expect("it is in flight");
        let payload = batch.entries.last().expect("it has a part").clone();
        (batch.id.seq, Event::Decided { payload })
    }
}

#[test]
fn what_is_durable_here_is_decided_before_it_is_delivered() {
    let mut node = Node::start();
    let (first, _) = node.propose();
    let (second, decided) = node.propose();
    assert!(node.replication.committed() < first);
    assert_eq!(node.learn(decided), Some(Change::Committed));
    assert_eq!(node.replication.committed(), second);
    assert!(
        !node.replication.is_applied_through(first),
        "a snapshot's place is where the log has been delivered to"
    );
    // The two of them no longer count as being in flight.
    let (last, _) = node.propose();
    assert_eq!(node.replication.queue.len(), 3);
    node.propose();
    let in_flight_count = node.replication.queue.len();
    assert_eq!(in_flight_count, 3, "one at a time, where the log decides");
    node.learn_until(|replication| replication.is_applied_through(last));
    assert_eq!(node.replication.committed(), last);
}

#[test]
fn readers_on_other_nodes_wait_for_what_is_decided_and_not_delivered() {
    let mut node = Node::start();
    let before = node.replication.acknowledged_end();
    let (batch, decided) = node.propose();
    let began = Instant::now();
    while node.replication.raft.log_end() <= before {
        assert!(began.elapsed() < PATIENCE, "it never gets into the log");
        std::thread::yield_now();
    }
    assert_eq!(node.replication.acknowledged_end(), before);
    node.learn(decided);
    assert_eq!(node.replication.acknowledged_end(), before + 1);
    node.learn_until(|replication| replication.is_applied_through(batch));
    assert_eq!(node.replication.acknowledged_end(), before + 1);
}

#[test]
fn word_of_a_batch_behind_one_that_was_rejected_does_not_count() {
    let mut node = Node::start();
    let (rejected, _) = node.propose();
    let (void, decided) = node.propose();
    let reason = Rejection::Fenced;
    let token = rejected;
    node.learn(Event::Rejected { token, reason });
    assert_eq!(node.learn(decided.clone()), None);
    assert!(node.replication.committed() < rejected);
    // The same name once more: the first one's word may still be on its way.
    node.replication.propose_again();
    assert_eq!(node.learn(decided), None);
    node.learn_until(|replication| replication.committed() == void);
    let (next, decided) = node.propose();
    node.learn(decided);
    assert_eq!(node.replication.committed(), next);
}

#[test]
fn nothing_is_decided_for_a_node_that_stopped_leading() {
    let mut node = Node::start();
    let (batch, decided) = node.propose();
    let term = node.replication.term();
    node.learn(Event::LeaderStopped { term });
    assert_eq!(node.learn(decided), None);
    assert!(node.replication.committed() < batch);
}
