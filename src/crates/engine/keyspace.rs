//! The keyspace: the numbered databases, and the bookkeeping for every key lookup and change.
//! Handlers access it through the contexts in [`crate::context`].
//!
//! Invariants: every lookup records the batch that the reply depends on, every change marks its key
//! dirty, and no lookup returns an expired key.
//!
//! | modules | job |
//! |---|---|
//! | `key`, `entry`, `database`, `counts` | a key's address, its entry, one database, and key counts per hash slot |
//! | `dirty`, `observed` | uncommitted changes, and the reads that depend on them |
//! | `interest`, `changed`, `notices` | changed keys, for WATCH, blocked commands, client tracking and subscribers |
//! | `access`, `evict`, `expiry` | LRU and LFU clocks, eviction and expiry |
//! | `capture`, `replacement` | taking a snapshot, and installing one |
//! | `undo` | taking back the changes of a transaction or script |
//! | `change_capture` | noting changes for change streams |
//! | `budget` | the size of a step of background work |
//! | `count` | the number of databases, where members differ in it |
//! | `level` | the format level |
//! | `whole` | flushing and swapping databases |
//! | `discarded` | removed data that another thread frees |
//! | `loans` | the memory that snapshots and moves share with large values |
//! | `outgoing`, `staging` | keys that leave or arrive with their hash slots |
//! | `series_index`, `ledger_index`, `indexing` | time series by label; ledgers by due time; search indexes |
//! | `ordered`, `thresholds` | the same order of keys and elements on every node |
//! | `defrag` | a pass of defragmentation |
//! | `warming` | prefetching keys into the CPU caches |

mod access;
mod blessed;
mod budget;
mod capture;
mod change_capture;
mod changed;
mod count;
mod counts;
mod database;
mod defrag;
mod dirty;
mod discarded;
mod entry;
mod evict;
mod expiry;
mod indexing;
mod interest;
mod key;
mod ledger_index;
mod level;
pub(crate) mod loans;
mod notices;
mod observed;
mod ordered;
pub(crate) mod outgoing;
mod part;
mod replacement;
mod series_index;
mod staging;
mod thresholds;
mod undo;
mod warming;
mod whole;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

pub use access::{AccessClock, EvictionPolicy, Usage};
pub use capture::{CaptureEnd, Walk};
pub use changed::{ChangedKeys, Changes};
pub use counts::SLOTS;
pub(crate) use database::scan_position;
pub use defrag::DefragPass;
pub use dirty::DirtyTable;
pub use discarded::Discarded;
pub(crate) use entry::Contents;
pub use entry::{Compact, CompactBlock, CompactKind, CompactMut, Entry, ONCE_RECORD_TAG};
pub use interest::{Interest, Touch};
pub use key::{DatabaseIndex, Key, KeyHash};
pub use observed::{MetKey, Observed, Unseen};
pub(crate) use part::Part;
pub use replacement::{ArrivingKey, Replacement};
pub use staging::STAGING;
pub use undo::Restored;
pub use warming::KEYS_WARMED_AT_ONCE;

use capture::Capture;
use database::Database;
use undo::UndoLog;

use crate::changes::{Pending, Rules};
use crate::clock::{ClockRecord, ClockRecords, Now};
use crate::hashing::HashSeed;
use crate::level::FormatLevel;
use crate::notify::{Notice, NotifyClasses};
use crate::options::Options;
use crate::pieces::Uploads;
use crate::scripts::ScriptStore;
use crate::settings::SettingStore;
use crate::slots::SlotMap;
use crate::source::Source;
use crate::users::UserStore;
use crate::value::Value;
use crate::values::encodings::Encodings;

/// Values with more parts than this are freed by the server's background thread.
const WEIGHT_FREED_IN_PLACE_MAX: usize = 64;

/// What happens to a key's TTL when a value is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The key keeps its TTL.
    Keep,
    /// The key has no TTL.
    Never,
    /// The key expires at this time, in milliseconds since 1970.
    At(i64),
}

/// Whether a lookup counts as a keyspace hit or miss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counts {
    /// It is counted, and a miss emits `keymiss`.
    AsReader,
    /// It is not counted.
    AsWriter,
}

/// Whether the keyspace executes client commands or replays effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The leader executes: expired keys are hidden and removed.
    Execute,
    /// Replaying effects: nothing changes except what the Raft log records.
    Replay,
}

/// Counters of what happened to keys, for INFO.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyspaceStats {
    /// Keys removed by expiry.
    pub expired: u64,
    /// Hash fields and set members removed by expiry.
    pub expired_fields: u64,
    /// Keys removed by eviction.
    pub evicted: u64,
}

/// All data, and the side outputs of commands for the server to collect.
#[derive(Debug)]
pub struct Keyspace {
    /// At least two, because of [`STAGING`].
    databases: Vec<Database>,
    databases_count: u32,
    /// The databases from this number on are closed to clients, because another member lacks them.
    databases_limit: u32,
    may_add_databases: bool,
    seed: HashSeed,
    random: Cell<u64>,
    now_ms: i64,
    is_expiry_paused: bool,
    mode: Mode,
    format_level: FormatLevel,
    /// Reads hide expired keys and elements but do not remove them. Set on a follower, during a
    /// client pause, and while data arrives from another server, which may still extend a TTL.
    pub hides_only: bool,
    /// Thresholds of the compact encodings.
    pub encodings: Encodings,
    thresholds: Option<thresholds::Thresholds>,
    /// Longest string that a command may build, in bytes (`proto-max-bulk-len`).
    pub string_bytes_max: u64,
    /// The size limit for results that repeat stored data (`holdfast-command-output-max`).
    pub output_bytes_max: usize,
    /// The other options that handlers read.
    pub options: Options,
    /// The enabled keyspace notifications.
    pub notify: NotifyClasses,
    /// Relates the log's time to the wall clock for commands. It is the newest of the clock records,
    /// or on the leader one that is about to be logged.
    pub wall_clock: ClockRecord,
    /// The clocks of LRU and LFU.
    pub access: AccessClock,
    /// Which keys have uncommitted effects.
    pub dirty: DirtyTable,
    /// What the running command's reads saw.
    pub observed: Observed,
    /// Keys that sessions watch or wait for.
    pub interest: Interest,
    /// Keys that changed, for client-side caching.
    pub changed: ChangedKeys,
    /// Pending keyspace notifications. The server drains them after each command.
    pub notices: Vec<Notice>,
    /// Large values that were removed; the server frees them on another thread.
    pub discarded: Vec<Discarded>,
    /// Scripts and function libraries.
    pub scripts: ScriptStore,
    /// ACL users.
    pub users: UserStore,
    /// The rules of change streams.
    pub change_rules: Rules,
    pub(crate) pending_changes: Pending,
    /// Who sends the running ledger command.
    pub ledger_sender: crate::ledger::Sender,
    pub(crate) ledgers: crate::ledger::Local,
    /// What was read from volumes for the running command.
    pub ledger_recall: RefCell<holdfast_ledger::Recall>,
    /// The volumes of ledgers that this node has in memory.
    pub volumes: holdfast_ledger::UnwrittenVolumes,
    /// The replicated settings.
    pub settings: SettingStore,
    /// The state of a cluster's import or REPLICAOF, if it ever had one.
    pub source: Option<Source>,
    /// The state of cluster mode, once that is on.
    pub slots: Option<SlotMap>,
    /// Values whose pieces are still arriving.
    pub uploads: Uploads,
    /// The number of changes to keys or whole databases.
    pub changes_count: u64,
    /// The time of the last logged purge of the history; 0 if there was none.
    pub last_purge_ms: i64,
    /// Who has asked for it. A purge erases the audit records, including its own.
    pub(crate) last_purge_sender: Option<String>,
    /// How far the last HOLDFAST IMPORT has come.
    pub import: crate::imports::Stage,
    /// How far the copy of another server has come.
    pub copy: crate::copies::CopyState,
    /// The self-repairs, by node id.
    pub repairs: std::collections::BTreeMap<u64, crate::repairs::Repair>,
    /// How the log's time relates to the wall clock.
    pub clock_records: ClockRecords,
    /// Counters for INFO.
    pub stats: KeyspaceStats,
    eviction_pool: evict::EvictionPool,
    indexes: indexing::Indexes,
    next_to_expire: expiry::Queue,
    /// The snapshot that is being taken.
    capture: Option<Box<Capture>>,
    outgoing: Option<Box<outgoing::Outgoing>>,
    loans: loans::Loans,
    undo_log: Option<Box<UndoLog>>,
    /// While this is `Some`, it collects every key name that is hashed for a lookup or a change.
    #[cfg(test)]
    pub(crate) key_trace: std::cell::RefCell<Option<BTreeSet<Vec<u8>>>>,
}

impl Keyspace {
    /// An empty keyspace. `seed` is replicated state; `random` is this node's own.
    pub fn new(databases_count: u32, encodings: Encodings, random: u64) -> Self {
        let seed = encodings.seed;
        Self {
            databases: (0..databases_count.max(STAGING.0 + 1))
                .map(|_| Database::new(seed))
                .collect(),
            databases_count: databases_count.max(1),
            databases_limit: u32::MAX,
            may_add_databases: false,
            seed,
            random: Cell::new(random | 1),
            now_ms: 0,
            wall_clock: ClockRecord::default(),
            is_expiry_paused: false,
            mode: Mode::Execute,
            format_level: FormatLevel::default(),
            hides_only: false,
            encodings,
            string_bytes_max: 512 * 1024 * 1024,
            output_bytes_max: 1 << 30,
            options: Options::default(),
            notify: NotifyClasses::NONE,
            access: AccessClock::default(),
            dirty: DirtyTable::default(),
            observed: Observed::default(),
            interest: Interest::default(),
            changed: ChangedKeys::default(),
            notices: Vec::new(),
            discarded: Vec::new(),
            changes_count: 0,
            stats: KeyspaceStats::default(),
            scripts: ScriptStore::default(),
            users: UserStore::default(),
            change_rules: Rules::default(),
            pending_changes: Pending::default(),
            ledger_sender: crate::ledger::Sender::default(),
            ledgers: crate::ledger::Local::default(),
            ledger_recall: RefCell::default(),
            volumes: holdfast_ledger::UnwrittenVolumes::default(),
            settings: SettingStore::default(),
            source: None,
            slots: None,
            uploads: Uploads::default(),
            eviction_pool: evict::EvictionPool::default(),
            indexes: indexing::Indexes::default(),
            next_to_expire: expiry::Queue::FIRST,
            last_purge_ms: 0,
            last_purge_sender: None,
            import: crate::imports::Stage::Ended,
            copy: crate::copies::CopyState::default(),
            repairs: std::collections::BTreeMap::new(),
            clock_records: ClockRecords::default(),
            thresholds: None,
            capture: None,
            outgoing: None,
            loans: loans::Loans::default(),
            undo_log: None,
            #[cfg(test)]
            key_trace: std::cell::RefCell::default(),
        }
    }

    /// The leader's time, in milliseconds since 1970, at which commands run now.
    pub const fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// The time for a command's expiry times. Effects have them in the log's time already.
    #[inline]
    pub(crate) fn now(&self) -> Now {
        let clock = match self.mode {
            Mode::Execute => self.wall_clock,
            Mode::Replay => ClockRecord::default(),
        };
        let log_ms = self.now_ms;
        Now { log_ms, clock }
    }

    /// Advances the clock, but never moves it back. Called before each event-loop iteration.
    pub fn set_now_ms(&mut self, now_ms: i64) {
        self.now_ms = self.now_ms.max(now_ms);
        self.access.set_now_ms(self.now_ms);
    }

    /// Moves the clock back until the next [`Keyspace::set_now_ms`].
    #[cfg(test)]
    pub(crate) fn go_back_to_ms(&mut self, then_ms: i64) {
        self.now_ms = self.now_ms.min(then_ms);
    }

    /// Sets the time for one read, and returns the time to restore after it. Idle times keep their
    /// clock, which must not move back.
    pub const fn replace_now_ms(&mut self, now_ms: i64) -> i64 {
        std::mem::replace(&mut self.now_ms, now_ms)
    }

    /// Sets the clock to the time of a replayed batch, and returns the previous time. The clock may
    /// move back, because it can be ahead of the log.
    pub(crate) fn go_to_ms(&mut self, now_ms: i64) -> i64 {
        let before_ms = std::mem::replace(&mut self.now_ms, now_ms);
        self.access.set_now_ms(now_ms);
        before_ms
    }

    /// Whether it is executing commands or replaying effects.
    pub const fn mode(&self) -> Mode {
        self.mode
    }

    pub(crate) fn set_mode(&mut self, mode: Mode) {
        self.mode = mode;
    }

    /// Computes a key's hash slot and hash.
    pub fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        #[cfg(test)]
        if let Some(trace) = self.key_trace.borrow_mut().as_mut() {
            trace.insert(bytes.to_vec());
        }
        Key {
            bytes,
            place: database::place_of(self.seed, bytes),
        }
    }

    /// The next random number. It differs between nodes, so effects must log the resolved outcome.
    pub fn random(&self) -> u64 {
        next_random(&self.random)
    }

    fn database(&self, index: DatabaseIndex) -> &Database {
        &self.databases[index.0 as usize]
    }

    fn database_mut(&mut self, index: DatabaseIndex) -> &mut Database {
        &mut self.databases[index.0 as usize]
    }

    // ---- reading -------------------------------------------------------------------------------

    /// Looks up a key for a read. Records the commit dependency, hides an expired key, counts the
    /// hit or miss, queues `keymiss` and updates the access clock.
    pub fn read(&self, index: DatabaseIndex, key: Key<'_>) -> Option<&Entry> {
        let found = self.look(index, key);
        if let Some(entry) = found {
            self.access.touch(entry, || self.random());
        }
        found
    }

    /// Like [`Self::read`], without updating the access clock (`EXISTS`, `TTL`, `TYPE`).
    #[inline]
    pub fn look(&self, index: DatabaseIndex, key: Key<'_>) -> Option<&Entry> {
        let found = self.peek(index, key);
        self.observed
            .note_lookup(found.is_some(), self.notify, index, key.bytes);
        found
    }

    /// Looks up a key for a write. As in Redis, it counts no hit or miss and emits no `keymiss`.
    pub(crate) fn read_to_change(&self, index: DatabaseIndex, key: Key<'_>) -> Option<&Entry> {
        let found = self.peek(index, key);
        if let Some(entry) = found {
            self.access.touch(entry, || self.random());
        }
        found
    }

    /// A lookup that only records the commit dependency and handles expiry (`OBJECT`, `MEMORY`).
    pub fn peek(&self, index: DatabaseIndex, key: Key<'_>) -> Option<&Entry> {
        self.observed
            .depend_on(self.dirty.need(index, key.place.hash));
        let entry = self.database(index).find(key)?;
        if self.mode == Mode::Execute && entry.is_expired(self.expiry_ms()) {
            self.observed.hide(index, key.bytes);
            return None;
        }
        if self.may_have_due_fields(index) && self.has_due_fields(entry) {
            if !self.hides_only {
                self.observed.meet_due_fields(index, key.bytes);
            } else if self.hides_all_fields(entry) {
                return None;
            }
        }
        Some(entry)
    }

    /// Whether the entry is hidden because all of its fields or members have expired and cannot be
    /// removed now.
    pub(crate) fn hides_all_fields(&self, entry: &Entry) -> bool {
        self.hides_only
            && self.mode == Mode::Execute
            && entry.value().ttls().are_all_due(self.expiry_ms())
    }

    /// Whether the entry has an expired field or member.
    fn has_due_fields(&self, entry: &Entry) -> bool {
        self.mode == Mode::Execute && entry.value().ttls().is_any_due(self.expiry_ms())
    }

    /// A lookup without side effects, for internal use. It also returns expired keys.
    pub fn stored(&self, index: DatabaseIndex, key: Key<'_>) -> Option<&Entry> {
        self.database(index).find(key)
    }

    /// Number of keys, including expired keys that are still stored.
    pub fn len(&self, index: DatabaseIndex) -> usize {
        self.database(index).len()
    }

    /// Number of keys in all databases.
    pub fn keys_count(&self) -> u64 {
        let lens = self.databases.iter().map(|database| database.len() as u64);
        lens.sum()
    }

    /// Whether no database holds a key.
    pub fn is_empty(&self) -> bool {
        self.databases.iter().all(|database| database.len() == 0)
    }

    /// Number of keys with a TTL.
    pub fn volatile_len(&self, index: DatabaseIndex) -> usize {
        self.database(index).volatile_len()
    }

    /// Number of hashes and sets with elements that expire.
    pub fn expiring_hashes_len(&self, index: DatabaseIndex) -> usize {
        self.database(index).expiring_hashes_len()
    }

    /// Whether anything may expire.
    pub fn has_deadlines(&self) -> bool {
        let expires =
            |database: &Database| database.volatile_len() + database.expiring_hashes_len();
        self.databases.iter().any(|database| expires(database) > 0)
    }

    /// How many keys have an expiry time at or before `now_ms`. Takes time in proportion to them.
    pub fn overdue_count(&self, now_ms: i64) -> usize {
        let counts = self.databases.iter().map(|it| it.overdue_count(now_ms));
        counts.sum()
    }

    /// Number of keys in a hash slot.
    pub fn slot_len(&self, index: DatabaseIndex, slot: u16) -> usize {
        self.database(index).slot_len(slot)
    }

    /// The mean TTL of the keys that have one, in milliseconds.
    pub fn mean_ttl_ms(&self, index: DatabaseIndex) -> i64 {
        self.database(index).mean_ttl_ms(self.now_ms)
    }

    /// Makes the current reply depend on every effect so far.
    pub fn observe_all(&self) {
        self.observed.depend_on(self.dirty.need_of_all());
    }

    /// Every entry of a database, the expired ones included, in no particular order.
    pub fn iter(&self, index: DatabaseIndex) -> impl Iterator<Item = &Entry> {
        self.database(index).iter()
    }

    /// The names of the time series that have a label with one of these values, in order, the expired ones included.
    pub fn series_with(
        &self,
        index: DatabaseIndex,
        label: &[u8],
        values: &[&[u8]],
    ) -> BTreeSet<&[u8]> {
        self.database(index).series().with_one_of(label, values)
    }

    /// How many time series have a label with this value.
    pub fn series_count(&self, index: DatabaseIndex, label: &[u8], value: &[u8]) -> usize {
        self.database(index).series().count(label, value)
    }

    /// Every entry of a hash slot, the expired ones included, in no particular order.
    pub fn iter_slot(&self, index: DatabaseIndex, slot: u16) -> impl Iterator<Item = &Entry> {
        self.database(index).iter_slot(slot)
    }

    /// One entry at random, expired or not.
    pub fn random_entry(&self, index: DatabaseIndex) -> Option<&Entry> {
        self.database(index).random(&mut || self.random())
    }

    /// A random entry with a TTL. It may have expired.
    pub fn random_volatile_entry(&self, index: DatabaseIndex) -> Option<&Entry> {
        self.database(index).random_volatile(&mut || self.random())
    }

    /// The entry that expires first.
    pub fn first_to_expire(&self, index: DatabaseIndex) -> Option<&Entry> {
        self.database(index).first_to_expire()
    }

    /// An entry without a TTL, or else the last to expire. If it has expired, all have.
    pub(crate) fn last_to_expire(&self, index: DatabaseIndex) -> Option<&Entry> {
        self.database(index).last_to_expire()
    }

    /// Walks about `count` entries from a SCAN position; returns the next, or `None` at the end.
    pub fn scan(
        &self,
        index: DatabaseIndex,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(&Entry),
    ) -> Option<u64> {
        self.database(index).scan((from, count), |_| true, visit)
    }

    // ---- changing ------------------------------------------------------------------------------

    /// Every change of a key passes here first, for a running snapshot, the undo log, change streams
    /// and search indexes.
    #[inline(always)] // So that `part` is built only on the rare path.
    fn before_change(&mut self, index: DatabaseIndex, key: Key<'_>, part: Part<'_, '_>) {
        if self.capture.is_some()
            | self.outgoing.is_some()
            | !self.loans.is_empty()
            | self.undo_log.is_some()
            | !self.change_rules.is_empty()
            | self.has_indexes()
        {
            self.save_before_change(index, key, part);
        }
    }

    #[cold]
    fn save_before_change(&mut self, index: DatabaseIndex, key: Key<'_>, part: Part<'_, '_>) {
        self.note_for_indexes(index, key, &part);
        self.note_change(index, key, &part);
        self.note_for_loans(key);
        match part {
            // Each of them consumes the names.
            Part::Elements(names)
                if self.outgoing.is_some() || self.capture.is_some() && self.undo_log.is_some() =>
            {
                let names: Vec<&[u8]> = names.collect();
                self.copy_before_change(
                    index,
                    key,
                    &mut Part::Elements(&mut names.iter().copied()),
                );
                self.capture_part(index, key, &mut Part::Elements(&mut names.iter().copied()));
                self.save_for_undo(index, key, Part::Elements(&mut names.into_iter()));
            }
            mut part => {
                self.copy_before_change(index, key, &mut part);
                self.capture_part(index, key, &mut part);
                self.save_for_undo(index, key, part);
            }
        }
    }

    pub(crate) fn entry_mut(&mut self, index: DatabaseIndex, key: Key<'_>) -> Option<&mut Entry> {
        self.part_mut(index, key, Part::All)
    }

    /// Like `entry_mut`, for a caller that changes only `part`.
    #[inline]
    pub(crate) fn part_mut(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        part: Part<'_, '_>,
    ) -> Option<&mut Entry> {
        self.before_change(index, key, part);
        self.database_mut(index).find_mut(key)
    }

    /// Like [`Self::part_mut`], with the bookkeeping of [`Self::read_to_change`] or [`Self::read`],
    /// depending on `counts`. The caller must remove an expired key first.
    pub(crate) fn read_mut(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        counts: Counts,
        part: Part<'_, '_>,
    ) -> Option<&mut Entry> {
        self.observed
            .depend_on(self.dirty.need(index, key.place.hash));
        self.before_change(index, key, part);
        let found = self.databases[index.0 as usize].find_mut(key);
        if let Some(entry) = &found {
            self.access.touch(entry, || next_random(&self.random));
        }
        if counts == Counts::AsReader {
            self.observed
                .note_lookup(found.is_some(), self.notify, index, key.bytes);
        }
        found
    }

    /// Stores a value and discards the old one. Returns whether the key is new.
    pub(crate) fn put(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        contents: Contents<'_>,
        expiry: Expiry,
    ) -> bool {
        self.before_change(index, key, Part::All);
        let access = self.access.fresh();
        let database = &mut self.databases[index.0 as usize];
        database.before_replacing(key);
        let is_known_beside = contents.may_be_indexed();
        let Some(entry) = database.find_mut(key) else {
            let deadline = match expiry {
                Expiry::At(at) => Some(at),
                Expiry::Keep | Expiry::Never => None,
            };
            database.insert(key, contents, deadline, access);
            return true;
        };
        let old = entry.replace(contents);
        // The LFU counter belongs to the key, so it survives an overwrite.
        if !self.access.policy.counts_uses() {
            entry.set_access(access);
        }
        let deadline = match expiry {
            Expiry::Keep => entry.expires_at_ms(),
            Expiry::Never => None,
            Expiry::At(at) => Some(at),
        };
        if entry.expires_at_ms() != deadline {
            database.set_deadline(key, deadline);
        } else if let Some(at_ms) = deadline
            && entry.is_once_record()
        {
            database.note_record(key.place, at_ms);
        }
        if is_known_beside {
            database.after_replacing(key);
        }
        if let Some(old) = old {
            self.discard(old);
        }
        false
    }

    /// Updates the label index with the current labels of a time series.
    pub(crate) fn note_labels(&mut self, index: DatabaseIndex, key: Key<'_>) {
        self.database_mut(index).note_labels(key);
    }

    /// Reindexes a key under the earliest expiry time of its elements.
    pub(crate) fn note_field_deadlines(&mut self, index: DatabaseIndex, key: Key<'_>) {
        self.database_mut(index).note_field_deadlines(key);
    }

    pub(crate) fn set_deadline(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        expires_at_ms: Option<i64>,
    ) -> bool {
        self.before_change(index, key, Part::Ttl);
        self.database_mut(index).set_deadline(key, expires_at_ms)
    }

    /// Removes a key and returns its value and expiry time.
    pub(crate) fn take(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
    ) -> Option<(Value, Option<i64>)> {
        self.before_change(index, key, Part::All);
        let Some(entry) = self.database_mut(index).remove(key) else {
            // An uncommitted write may have removed it.
            self.observed
                .depend_on(self.dirty.need(index, key.place.hash));
            return None;
        };
        let deadline = entry.expires_at_ms();
        Some((entry.into_value(), deadline))
    }

    /// Removes a key and returns whether it existed.
    pub(crate) fn remove(&mut self, index: DatabaseIndex, key: Key<'_>) -> bool {
        match self.take(index, key) {
            Some((value, _)) => {
                self.discard(value);
                true
            }
            None => false,
        }
    }

    /// Frees a value: small ones here, large ones on the server's background thread.
    pub(crate) fn discard(&mut self, value: Value) {
        if value.as_ref().weight() > WEIGHT_FREED_IN_PLACE_MAX {
            self.discarded.push(Discarded::value(value));
        }
    }

    /// Marks a key as changed. Reads wait for this batch to commit, and watching, blocked and
    /// tracking clients are signalled. Replayed changes are already committed, so they are only
    /// recorded.
    pub(crate) fn mark_changed(&mut self, index: DatabaseIndex, key: Key<'_>) {
        self.mark_changed_beside(index, key);
        if self.mode == Mode::Execute {
            let expiry_ms = self.expiry_ms();
            let touch = || Touch::of_change(self.databases[index.0 as usize].find(key), expiry_ms);
            self.interest.touch(index, key.bytes, touch);
            self.changed.note(key.bytes);
            self.confirm_change(index, key);
        }
    }

    /// Marks a key as dirty without signalling watching, blocked or tracking clients.
    #[inline]
    pub(crate) fn mark_changed_beside(&mut self, index: DatabaseIndex, key: Key<'_>) {
        self.count_change(index, key);
        match self.mode {
            Mode::Execute => self.dirty.mark(index, key.place.hash),
            Mode::Replay => self.dirty.mark_replayed(index, key.place.hash),
        }
    }

    /// Wakes the commands that are blocked on a key.
    pub(crate) fn wake_waiting(&mut self, index: DatabaseIndex, key: Key<'_>) {
        if self.mode == Mode::Execute {
            self.interest.touch(index, key.bytes, || Touch::Wake);
        }
    }
}

/// xorshift64*: fast, but not cryptographically secure.
fn next_random(state: &Cell<u64>) -> u64 {
    let mut next = state.get();
    next ^= next >> 12;
    next ^= next << 25;
    next ^= next >> 27;
    state.set(next);
    next.wrapping_mul(0x2545_f491_4f6c_dd1d)
}
