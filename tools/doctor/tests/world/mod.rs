//! A simulated node. It runs random commands on an engine, logs and archives their batches, takes
//! occasional snapshots, and records the digest of every state.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_engine::batch::{BatchHeader, BatchId, Epoch};
use holdfast_engine::commands::CommandTable;
use holdfast_engine::digest;
use holdfast_engine::effects::Effects;
use holdfast_engine::keyspace::{DatabaseIndex, Keyspace};
use holdfast_engine::saved;
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::{Caller, Engine};
use holdfast_formats::rdb::{Compression, KeyAttributes, RdbWriter};
use holdfast_resp::{Protocol, Reply};
use holdfast_wal::archive::ArchiveOptions;
use holdfast_wal::{Entry, EntryKind, GroupId, LogPosition, Wal, WalOptions};
use tempfile::TempDir;

const GROUP: GroupId = GroupId(0);
const LOG_NAME: &str = "6c6f6720756e64657220746573742121";
pub(crate) const LOG_ID: [u8; 16] = *b"log under test!!";
const BATCHES: u64 = 240;
/// The iteration whose batch is large enough to span several entries.
const LARGE_TURN: u64 = 90;
const LARGE_BYTES: usize = 1_200_000;
const DATABASES: u32 = 3;
const WAIT: Duration = Duration::from_secs(60);

/// Closes the log of a data directory, and waits until it is unlocked. A child that another test
/// has just forked shares the lock until its `exec`.
pub(crate) fn close_log(wal: Wal, data: &Path) {
    wal.close().expect("nothing failed");
    let began = Instant::now();
    while holdfast_wal::is_in_use(&data.join("wal")).expect("a lock file") {
        assert!(began.elapsed() < WAIT, "the log stays locked");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// A seeded xorshift generator.
pub(crate) struct Dice(u64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }

    fn is_one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }
}

/// The expected state as of one log entry.
#[derive(Clone, Debug)]
pub(crate) struct State {
    pub(crate) digest: String,
    pub(crate) keys: u64,
    pub(crate) time_ms: i64,
}

/// The files and recorded states of a finished run.
pub(crate) struct World {
    pub(crate) data: PathBuf,
    pub(crate) archive: PathBuf,
    /// The state as of each index, from 1.
    states: Vec<State>,
}

impl World {
    /// Copies the result of a single run that all tests share.
    pub(crate) fn copy_into(folder: &Path) -> Self {
        static LIFE: LazyLock<(TempDir, World)> = LazyLock::new(|| {
            let folder = tempfile::tempdir().expect("a folder");
            let world = World::live(folder.path(), 0x5eed, BATCHES);
            (folder, world)
        });
        let (from, world) = &*LIFE;
        copy_directory(from.path(), folder);
        Self {
            data: folder.join("data"),
            archive: folder.join("archive"),
            states: world.states.clone(),
        }
    }

    /// Runs a node for `batches` batches.
    pub(crate) fn live(folder: &Path, seed: u64, batches: u64) -> Self {
        Self::live_with_pause(folder, seed, batches, u64::MAX, &mut |_| {})
    }

    /// Like `live`, but before the batch `pause_at` it calls `pause` with the last durable index.
    pub(crate) fn live_with_pause(
        folder: &Path,
        seed: u64,
        batches: u64,
        pause_at: u64,
        pause: &mut dyn FnMut(u64),
    ) -> Self {
        let (data, archive) = (folder.join("data"), folder.join("archive"));
        fs::create_dir_all(&data).expect("made");
        fs::create_dir_all(&archive).expect("made");
        let identity = format!(
            "holdfast-identity 1\nnode-id 1\nlog-id {LOG_NAME}\nhash-seed {:016x}\n",
            0
        );
        let sum = crc32fast::hash(identity.as_bytes());
        let identity = format!("{identity}crc32 {sum:08x}\n");
        fs::write(data.join("identity"), identity).expect("written");
        let mut node = Node::new(&data, &archive, seed);
        for turn in 0..batches {
            if turn == pause_at {
                node.sync();
                pause(node.terms.len() as u64);
            }
            node.turn(turn);
        }
        let states = node.end();
        Self {
            data,
            archive,
            states,
        }
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.states.len() as u64
    }

    pub(crate) fn state(&self, index: u64) -> &State {
        &self.states[usize::try_from(index).expect("small") - 1]
    }

    /// The last index before the first batch later than `time_ms`.
    pub(crate) fn last_of_time(&self, time_ms: i64) -> u64 {
        let younger = self.states.iter().position(|state| state.time_ms > time_ms);
        younger.unwrap_or(self.states.len()) as u64
    }

    /// The snapshots, the oldest first.
    pub(crate) fn snapshots(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.data).expect("a directory");
        let mut paths: Vec<PathBuf> = entries
            .map(|entry| entry.expect("an entry").path())
            .filter(|path| path.extension().is_some_and(|ending| ending == "rdb"))
            .collect();
        paths.sort();
        paths
    }
}

fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("made");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        match entry.file_type().expect("known").is_dir() {
            true => copy_directory(&entry.path(), &target),
            false => {
                fs::copy(entry.path(), target).expect("copied");
            }
        }
    }
}

struct Node {
    dice: Dice,
    data: PathBuf,
    wal: Wal,
    keyspace: Keyspace,
    table: CommandTable,
    states: Vec<State>,
    last: BatchId,
    term: u64,
    time_ms: i64,
    /// The term of each entry.
    terms: Vec<u64>,
    snapshots: Vec<u64>,
    /// Notified when the next append is durable.
    synced: Option<mpsc::Sender<()>>,
}

impl Node {
    fn new(data: &Path, archive: &Path, seed: u64) -> Self {
        let mut options = WalOptions::new(data.join("wal"), LOG_ID);
        options.segment_bytes = 1 << 15;
        options.archive = Some(ArchiveOptions {
            directory: archive.to_path_buf(),
            bytes_max: None,
        });
        let (wal, _) = Wal::open(options).expect("an empty directory");
        Self {
            dice: Dice::new(seed),
            data: data.to_path_buf(),
            wal,
            keyspace: Keyspace::new(DATABASES, Encodings::default(), seed),
            table: CommandTable::default(),
            states: Vec::new(),
            last: BatchId::default(),
            term: 1,
            time_ms: 1_700_000_000_000,
            terms: Vec::new(),
            snapshots: Vec::new(),
            synced: None,
        }
    }

    /// Appends one batch. At random, it also adds a new term, a stale batch, a truncation or a
    /// snapshot.
    fn turn(&mut self, turn: u64) {
        if self.dice.is_one_in(40) {
            self.term += 1;
            self.append(vec![(EntryKind(2), Bytes::new())]);
        }
        if self.dice.is_one_in(30) {
            self.void_batch();
        }
        if self.dice.is_one_in(25) {
            self.take_back();
        }
        self.time_ms += i64::try_from(self.dice.below(300)).expect("small");
        let mut effects = Effects::default();
        for _ in 0..=self.dice.below(6) {
            self.command(&mut effects);
        }
        if turn == LARGE_TURN {
            let large = vec![b'l'; LARGE_BYTES];
            self.run(0, &[b"SET", b"large", &large], &mut effects);
        }
        let id = self.next_id();
        let header = self.header(id, self.last);
        self.last = id;
        let entries = header.entries(effects.take());
        self.append(
            entries
                .into_iter()
                .map(|bytes| (EntryKind(1), bytes))
                .collect(),
        );
        if self.dice.is_one_in(40) {
            self.snapshot();
        }
    }

    fn next_id(&self) -> BatchId {
        BatchId {
            epoch: Epoch {
                term: self.term,
                incarnation: 0,
            },
            seq: self.last.seq + 1,
        }
    }

    fn header(&self, id: BatchId, prev: BatchId) -> BatchHeader {
        BatchHeader {
            id,
            prev,
            time_ms: self.time_ms,
            part: 0,
            parts: 1,
        }
    }

    fn evil(&self, prev: BatchId) -> Vec<(EntryKind, Bytes)> {
        let mut effects = Effects::default();
        effects.push(DatabaseIndex(0), &[b"SET", b"never", b"happened"]);
        let header = self.header(self.next_id(), prev);
        let entries = header.entries(effects.take());
        entries
            .into_iter()
            .map(|bytes| (EntryKind(1), bytes))
            .collect()
    }

    /// Appends a stale batch, whose predecessor is not the last batch.
    fn void_batch(&mut self) {
        let prev = BatchId {
            seq: self.last.seq + 7,
            ..self.last
        };
        let entries = self.evil(prev);
        self.append(entries);
    }

    /// Appends entries and then truncates them, as a new leader would.
    fn take_back(&mut self) {
        let index = self.terms.len();
        let entries = self.evil(self.last);
        self.append(entries);
        let keep = (index > 0).then_some(index as u64);
        self.wal.truncate_after(GROUP, keep).expect("open");
        self.states.truncate(index);
        self.terms.truncate(index);
        self.term += 1;
    }

    fn append(&mut self, entries: Vec<(EntryKind, Bytes)>) {
        let state = State {
            digest: digest::of_keyspace(&self.keyspace).to_string(),
            keys: (0..DATABASES)
                .map(|number| self.keyspace.len(DatabaseIndex(number)) as u64)
                .sum(),
            time_ms: self.time_ms,
        };
        let before = self.states.last().cloned().unwrap_or(State {
            digest: digest::Digest::default().to_string(),
            keys: 0,
            time_ms: 0,
        });
        let count = entries.len();
        for (at, (kind, payload)) in entries.into_iter().enumerate() {
            // A batch takes effect with its last part.
            let is_whole = kind.0 == 1 && at + 1 == count;
            self.states.push(if is_whole {
                state.clone()
            } else {
                before.clone()
            });
            self.terms.push(self.term);
            let entry = Entry {
                index: self.terms.len() as u64,
                term: self.term,
                kind,
                payload,
            };
            let on_synced: Box<dyn FnOnce() + Send> = match self.synced.take() {
                // Notify only if `sync` is waiting.
                Some(sender) if at + 1 == count => Box::new(move || {
                    sender.send(()).expect("the node waits");
                }),
                kept => {
                    self.synced = kept;
                    Box::new(|| {})
                }
            };
            self.wal
                .append(GROUP, vec![entry], on_synced)
                .expect("open");
        }
    }

    /// Appends a blank entry, and waits until all is durable.
    fn sync(&mut self) {
        let (sender, receiver) = mpsc::channel();
        self.synced = Some(sender);
        self.append(vec![(EntryKind(2), Bytes::new())]);
        receiver.recv_timeout(WAIT).expect("durable");
    }

    fn snapshot(&mut self) {
        self.sync();
        let index = self.terms.len() as u64;
        let path = self.data.join(format!("snapshot-{index:020}.rdb"));
        let writer = RdbWriter::new(File::create(path).expect("made"), Compression::Lzf);
        let mut writer = writer.expect("written");
        self.write(&mut writer, index);
        writer.finish().expect("written");
        self.snapshots.push(index);
        // Keep the log back to the previous snapshot.
        if let Some(at) = self.snapshots.len().checked_sub(2) {
            let index = self.snapshots[at];
            let term = self.terms[usize::try_from(index).expect("small") - 1];
            let position = LogPosition { index, term };
            self.wal.purge(GROUP, position).expect("open");
        }
    }

    /// Writes a snapshot as the server does.
    fn write(&self, writer: &mut RdbWriter<File>, index: u64) {
        let position = format!("{{\"index\":{index},\"term\":{}}}", self.term);
        for (name, value) in [
            ("hf-format", "1".to_owned()),
            ("hf-log-id", LOG_NAME.to_owned()),
            ("hf-position", position),
            ("hf-batch", self.last.to_string()),
            ("hf-log-time", self.time_ms.to_string()),
            ("hf-hash-seed", format!("{:016x}", 0)),
        ] {
            writer
                .aux(name.as_bytes(), value.as_bytes())
                .expect("written");
        }
        let mut keys = 0u64;
        for number in 0..DATABASES {
            let database = DatabaseIndex(number);
            if self.keyspace.len(database) == 0 {
                continue;
            }
            writer.select_db(number.into()).expect("written");
            for entry in self.keyspace.iter(database) {
                saved::write_key_prefix(entry.value(), writer).expect("written");
                let attributes = KeyAttributes {
                    expires_at_ms: entry.expires_at_ms(),
                    ..KeyAttributes::default()
                };
                let value = writer.key(entry.key(), attributes).expect("written");
                saved::write_stock_value(entry.value(), value).expect("written");
                keys += 1;
            }
        }
        let digest = digest::of_keys(&self.keyspace).to_string();
        writer
            .aux(b"hf-keys", keys.to_string().as_bytes())
            .expect("written");
        writer
            .aux(b"hf-digest", digest.as_bytes())
            .expect("written");
    }

    fn end(mut self) -> Vec<State> {
        self.sync();
        // Closing does not wait for the archive.
        let began = Instant::now();
        while self.wal.stats().archive.expect("an archive").waiting_count > 0 {
            assert!(began.elapsed() < WAIT, "segments wait for the archive");
            std::thread::sleep(Duration::from_millis(5));
        }
        close_log(self.wal, &self.data);
        self.states
    }

    fn run(&mut self, database: u32, words: &[&[u8]], effects: &mut Effects) {
        self.keyspace.set_now_ms(self.time_ms);
        let mut reply = Reply::new(Protocol::Resp2);
        let (handler, skip) = self.table.find(words).expect("a command");
        let mut engine = Engine {
            keyspace: &mut self.keyspace,
            effects,
        };
        // A command that fails has changed nothing, so errors can be ignored.
        let _outcome = engine.execute(
            handler,
            words,
            skip,
            DatabaseIndex(database),
            Caller::default(),
            &mut reply,
        );
        self.keyspace.discarded.clear();
        self.keyspace.notices.clear();
    }

    fn command(&mut self, effects: &mut Effects) {
        let database = u32::try_from(self.dice.below(DATABASES.into())).expect("small");
        let number = self.dice.below(1000).to_string();
        let kind = KINDS[usize::try_from(self.dice.below(KINDS.len() as u64)).expect("small")];
        let key = format!("{}:{}", kind[0], self.dice.below(30));
        let text = "x".repeat(usize::try_from(self.dice.below(120)).expect("small"));
        let deadline = (self.time_ms + 50_000).to_string();
        let words: Vec<&[u8]> = kind[1..]
            .iter()
            .map(|word| match *word {
                "KEY" => key.as_bytes(),
                "NUMBER" => number.as_bytes(),
                "TEXT" => text.as_bytes(),
                "DEADLINE" => deadline.as_bytes(),
                word => word.as_bytes(),
            })
            .collect();
        self.run(database, &words, effects);
    }
}

/// Command templates: the key prefix, then the command and its arguments.
const KINDS: &[&[&str]] = &[
    &["string", "SET", "KEY", "TEXT"],
    &["string", "APPEND", "KEY", "NUMBER"],
    &["string", "PEXPIREAT", "KEY", "DEADLINE"],
    &["string", "DEL", "KEY"],
    &["counter", "INCRBY", "KEY", "NUMBER"],
    &["counter", "INCRBYFLOAT", "KEY", "0.5"],
    &["list", "RPUSH", "KEY", "TEXT", "NUMBER"],
    &["list", "LPOP", "KEY"],
    &["list", "LTRIM", "KEY", "1", "8"],
    &["hash", "HSET", "KEY", "NUMBER", "TEXT", "always", "there"],
    &["hash", "HDEL", "KEY", "NUMBER"],
    &[
        "hash",
        "HPEXPIREAT",
        "KEY",
        "DEADLINE",
        "FIELDS",
        "1",
        "always",
    ],
    &["set", "SADD", "KEY", "NUMBER", "TEXT"],
    &["set", "SPOP", "KEY"],
    &["zset", "ZADD", "KEY", "NUMBER", "TEXT"],
    &["zset", "ZINCRBY", "KEY", "1.25", "member"],
    &["zset", "ZPOPMIN", "KEY"],
    &[
        "stream", "XADD", "KEY", "MAXLEN", "~", "20", "*", "field", "TEXT",
    ],
    &[
        "stream", "XGROUP", "CREATE", "KEY", "group", "0", "MKSTREAM",
    ],
    &[
        "stream",
        "XREADGROUP",
        "GROUP",
        "group",
        "me",
        "COUNT",
        "2",
        "STREAMS",
        "KEY",
        ">",
    ],
    &["hll", "PFADD", "KEY", "NUMBER"],
    &["bits", "SETBIT", "KEY", "NUMBER", "1"],
    &["bloom", "BF.ADD", "KEY", "NUMBER"],
    &["series", "TS.ADD", "KEY", "*", "NUMBER"],
    &["geo", "GEOADD", "KEY", "13.4", "52.5", "NUMBER"],
];
