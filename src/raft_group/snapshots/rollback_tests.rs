//! Tests of rollback from a snapshot and the log after it, and of the snapshot writer's checks.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_config::ReplicationLimits;
use holdfast_engine::captured::CapturedKeys;
use holdfast_engine::commands::CommandTable;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::{DatabaseIndex, Walk};
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Caller, Engine, Keyspace};
use holdfast_formats::rdb::Compression;
use holdfast_raft::{Events, Options, Raft};
use holdfast_resp::{Protocol, Reply};

use super::disk_space;
use crate::raft_group::replication::{Phase, Replication};
use crate::raft_group::{RaftGroup, loading};
use crate::storage::identity::Owner;
use crate::storage::snapshot::aux_fields::AuxFields;
use crate::storage::snapshot::position::Summary;
use crate::storage::snapshot::{files, reader};
use crate::storage::snapshot_writer;
use crate::storage::snapshot_writer::{Job, Message, Progress, Published};

const LOG_ID: [u8; 16] = [7; 16];
const OWNER: Owner = Owner {
    log_id: LOG_ID,
    cluster_id: None,
    former_cluster_id: None,
};
const TIMEOUT: Duration = Duration::from_secs(30);

/// A node without sockets.
struct Node {
    dir: tempfile::TempDir,
    events: Events,
    replication: Replication,
    keyspace: Keyspace,
    table: CommandTable,
    runtime: tokio::runtime::Runtime,
}

fn start_replication(dir: &Path) -> (Replication, Events) {
    let mut options = Options::new(1, dir.to_owned(), LOG_ID);
    options.wal.segment_bytes = 1 << 20;
    let (raft, events) = Raft::start(options).expect("a new log");
    let limits = ReplicationLimits::default();
    let replication = Replication::new(raft, limits, dir.to_owned(), OWNER);
    (replication, events)
}

impl Node {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let (replication, events) = start_replication(dir.path());
        let mut node = Self {
            dir,
            events,
            replication,
            keyspace: Keyspace::new(2, Encodings::default(), 1),
            table: CommandTable::default(),
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime"),
        };
        node.apply_until(|replication| replication.phase() == Phase::Leading);
        node
    }

    fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Applies Raft's events until the condition holds.
    fn apply_until(&mut self, condition: impl Fn(&Replication) -> bool) {
        let started = Instant::now();
        let mut batch = Vec::new();
        while !condition(&self.replication) {
            assert!(
                started.elapsed() < TIMEOUT,
                "timed out waiting for an event"
            );
            self.runtime.block_on(self.events.ready());
            self.events.drain(&mut batch);
            for event in batch.drain(..) {
                self.replication
                    .apply_event(event, &mut self.keyspace, &self.table)
                    .expect("replication has not failed");
            }
            self.replication.seal(&mut self.keyspace);
        }
    }

    fn execute(&mut self, line: &str) {
        let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let (handler, skip) = self.table.find(&arguments).expect("a command");
        let mut engine = Engine {
            keyspace: &mut self.keyspace,
            effects: &mut self.replication.effects,
        };
        let outcome = engine.execute(
            handler,
            &arguments,
            skip,
            DatabaseIndex(0),
            Caller::default(),
            &mut Reply::new(Protocol::Resp2),
        );
        assert_eq!(outcome.error, None, "{line}");
    }

    /// Executes commands and waits until they are committed.
    fn commit(&mut self, numbers: std::ops::Range<u32>) -> Digest {
        for number in numbers {
            self.execute(&format!("SET key:{} value-{number}", number % 50));
            self.execute(&format!("RPUSH list:{} {number}", number % 3));
            self.replication.seal(&mut self.keyspace);
        }
        self.apply_until(|replication| replication.uncommitted_bytes() == 0);
        digest::of_keyspace(&self.keyspace)
    }

    fn snapshot(&mut self) -> Published {
        let position = self
            .replication
            .log_position(self.keyspace.encodings.seed.0);
        let job = Job {
            dir: self.dir().to_owned(),
            dump_file: String::new(),
            compression: Compression::Lzf,
            encodings: self.keyspace.encodings,
            aux: AuxFields::of(&self.keyspace),
            volumes: self.replication.volumes.clone(),
            unwritten: Vec::new(),
            sizes: self.keyspace.begin_capture(usize::MAX),
            progress: Arc::new(Progress::default()),
            written: std::sync::mpsc::sync_channel(1).0,
        };
        let (messages, receiver) = std::sync::mpsc::channel();
        let send = |message| messages.send(message).expect("the receiver is alive");
        send(Message::Begin(position.expect("a committed entry")));
        while self.keyspace.walk_capture(7) == Walk::Underway {
            send(Message::Keys(
                self.keyspace.take_captured(CapturedKeys::default()),
            ));
        }
        send(Message::Keys(
            self.keyspace.take_captured(CapturedKeys::default()),
        ));
        let end = self
            .keyspace
            .end_capture()
            .expect("a capture is in progress");
        let keys_count = end.keys_count as u64;
        send(Message::End { keys_count });
        snapshot_writer::run(&job, &receiver).expect("a good disk")
    }

    /// Executes writes that never commit, and rolls them back.
    fn roll_back(&mut self) -> Digest {
        self.execute("SET key:1 never-committed");
        self.execute("FLUSHALL");
        let through = self.replication.applied_index().expect("much was applied");
        self.replication.roll_back(&mut self.keyspace, through);
        self.replication
            .reload_now(&mut self.keyspace)
            .expect("snapshot and log are there");
        assert_eq!(self.replication.phase(), Phase::Following);
        digest::of_keyspace(&self.keyspace)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.replication.raft().shutdown();
    }
}

#[test]
fn without_a_snapshot_the_log_alone_is_replayed() {
    let mut node = Node::start();
    let committed = node.commit(0..100);
    assert_eq!(node.roll_back(), committed);
}

#[test]
fn a_purged_log_is_replayed_from_its_snapshot() {
    let mut node = Node::start();
    node.commit(0..100);
    let published = node.snapshot();
    let committed = node.commit(100..160);
    let index = published.generation.index;
    node.replication.raft().snapshot_taken(index, Some(index));
    let started = Instant::now();
    while node.replication.raft().status().purged_index != Some(index) {
        assert!(
            started.elapsed() < TIMEOUT,
            "timed out waiting for the purge"
        );
        std::thread::yield_now();
    }
    assert_eq!(node.roll_back(), committed);
}

#[test]
fn a_damaged_snapshot_is_skipped_while_the_log_reaches_further_back() {
    let mut node = Node::start();
    node.commit(0..60);
    let older = node.snapshot();
    node.commit(60..90);
    let newer = node.snapshot();
    let committed = node.commit(90..120);
    for published in [&newer, &older] {
        let path = &published.generation.path;
        let mut bytes = std::fs::read(path).expect("a file");
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(path, bytes).expect("a file");
        assert_eq!(node.roll_back(), committed, "without {}", path.display());
    }
}

#[test]
fn a_full_disk_deletes_nothing_until_the_leaders_snapshot_has_loaded() {
    let mut leader = Node::start();
    let dir = tempfile::tempdir().expect("a directory");
    let (replication, _events) = start_replication(dir.path());
    let keyspace = Keyspace::new(2, Encodings::default(), 1);
    let mut group = RaftGroup::new(keyspace, replication);
    let mut committed = Digest::default();
    for numbers in [0..10, 10..20] {
        committed = leader.commit(numbers);
        let sent = leader.snapshot().generation;
        let position = files::position_of(&sent).expect("a snapshot");
        let (index, path) = (sent.index, files::path_of(dir.path(), sent.index));
        std::fs::copy(sent.path, &path).expect("a good disk");
        loading::begin_install(&mut group, &position, files::Generation { index, path }, 0);
    }
    disk_space::keep_newest_only(&mut group, dir.path());
    assert_eq!(group.snapshots.generations.len(), 2);

    let reloaded = group.replication.reload_now(&mut group.keyspace);
    reloaded.expect("the snapshot is there");
    assert_eq!(digest::of_keyspace(&group.keyspace), committed);
    disk_space::keep_newest_only(&mut group, dir.path());
    assert_eq!(group.snapshots.generations.len(), 1);
    group.raft().shutdown();
}

#[test]
fn a_byte_that_changed_between_writing_and_reading_back_is_found() {
    let mut node = Node::start();
    let digest = node.commit(0..40);
    node.keyspace.scripts.put_script(b"return 1");
    let library = node.keyspace.scripts.put_library(b"#!lua name=l\nx");
    library.expect("a library");
    node.keyspace.users.set(b"alice", b"on ~a (~b +get)");
    node.keyspace.users.note_seeded(b"0123");
    let aux = AuxFields::of(&node.keyspace);
    let seed = node.keyspace.encodings.seed.0;
    let position = node.replication.log_position(seed).expect("an entry");
    let published = node.snapshot();
    let summary = Summary {
        keys_count: published.keys_count,
        digest: digest.to_string(),
    };
    let path = published.generation.path;
    let encodings = node.keyspace.encodings;
    // For strings and lists, the streamed digest is the logical one.
    let verify = |streamed| reader::verify(&path, &encodings, &position, &summary, streamed, &aux);
    verify(digest).expect("it was just written");
    verify(Digest::default()).expect_err("other keys were captured");
    let bytes = std::fs::read(&path).expect("a file");
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1 << (at % 8);
        std::fs::write(&path, changed).expect("a file");
        assert!(verify(digest).is_err(), "byte {at} was changed");
    }
}

#[test]
fn an_aborted_writer_leaves_no_files() {
    let mut node = Node::start();
    node.commit(0..10);
    let position = node.replication.log_position(0);
    let job = Job {
        dir: node.dir().to_owned(),
        dump_file: "dump.rdb".to_owned(),
        compression: Compression::None,
        encodings: node.keyspace.encodings,
        aux: AuxFields::of(&node.keyspace),
        volumes: node.replication.volumes.clone(),
        unwritten: Vec::new(),
        sizes: node.keyspace.begin_capture(usize::MAX),
        progress: Arc::new(Progress::default()),
        written: std::sync::mpsc::sync_channel(1).0,
    };
    for begins in [false, true] {
        let (messages, receiver) = std::sync::mpsc::channel();
        if begins {
            let position = position.clone().expect("a committed entry");
            messages.send(Message::Begin(position)).expect("received");
            let keys = node.keyspace.take_captured(CapturedKeys::default());
            messages.send(Message::Keys(keys)).expect("received");
        }
        drop(messages);
        snapshot_writer::run(&job, &receiver).expect_err("the snapshot was aborted");
        let left: Vec<_> = files::list(node.dir()).expect("a directory");
        assert_eq!(left, []);
        assert!(!files::temporary(node.dir()).exists());
        assert!(!node.dir().join("dump.rdb").exists());
    }
    // The end message announces more keys than were sent.
    let (messages, receiver) = std::sync::mpsc::channel();
    let position = position.expect("a committed entry");
    messages.send(Message::Begin(position)).expect("received");
    let end = Message::End { keys_count: 1 };
    messages.send(end).expect("received");
    let error = snapshot_writer::run(&job, &receiver).expect_err("a key is missing");
    assert_matches!(error, snapshot_writer::SaveError::Missed(1), "{error}");
    assert_eq!(files::list(node.dir()).expect("a directory"), []);
}
