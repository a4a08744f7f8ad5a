//! The changes of the running command, transaction or script, which have no entries yet.
//!
//! A key gets a note with its old state before it may change, and the note is confirmed when it has.
//! Later writes share that note until it is closed with the new state. Expiry and eviction close it
//! early, so that they get a note of their own.

use std::collections::BTreeMap;

use hashbrown::HashTable;
use holdfast_formats::rdb::StreamId;

use super::groups::GroupChange;
use super::rule::{Op, Rules};
use super::state::{State, Words, estimated_bytes};
use crate::keyspace::{DatabaseIndex, Entry, Key, KeyHash, Part};

/// About the size of an entry in the log, without its key and values.
const ENTRY_BYTES: usize = 190;
/// Larger buffers are not reused.
const KEPT_BYTES_MAX: usize = 256 << 10;

/// The notes, in the order of each key's first change.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    pub(super) notes: Vec<Note>,
    pub(super) words: Words,
    pub(super) flushes: Vec<Flush>,
    pub(super) groups: Vec<GroupChange>,
    /// The positions of the notes, by the key's hash.
    by_key: HashTable<usize>,
    /// The positions of the notes that the current command has used.
    in_use: Vec<usize>,
    /// The sum of the notes' estimates.
    bytes: usize,
    /// The innermost comes last.
    savepoints: Vec<Savepoint>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Note {
    pub(super) database: DatabaseIndex,
    /// The key and the user are positions in `words`.
    pub(super) key: usize,
    pub(super) user: Option<usize>,
    pub(super) place: KeyHash,
    pub(super) old: Option<State>,
    /// Set when the note is closed.
    pub(super) new: Option<State>,
    /// The confirmed change: `Put` or `Ttl` for any command, else `Expired` or `Evicted`.
    pub(super) cause: Option<Op>,
    /// Whether the key had expired already. SET, for one, overwrites it without looking.
    pub(super) was_overdue: bool,
    pub(super) is_open: bool,
    /// What the current command has prepared to change: `Put` or `Ttl`.
    intent: Option<Op>,
    demand: Demand,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Flush {
    pub(super) database: DatabaseIndex,
    /// The highest id that the database's streams had.
    pub(super) last_id: StreamId,
    pub(super) user: Option<Box<[u8]>>,
}

/// How many rules ask for a key's entry, and for each of its values.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    entries_count: usize,
    old_count: usize,
    new_count: usize,
    value_bytes_max: usize,
}

#[derive(Debug)]
struct Savepoint {
    notes_count: usize,
    words_count: usize,
    groups_count: usize,
    bytes: usize,
    /// Earlier notes as they were before their first update, by position.
    updated: BTreeMap<usize, Note>,
}

impl Rules {
    /// `None` if the key is not captured.
    pub(crate) fn demand(
        &self,
        database: DatabaseIndex,
        key: &[u8],
        value_bytes_max: usize,
    ) -> Option<Demand> {
        let mut demand = Demand {
            value_bytes_max,
            ..Demand::default()
        };
        for rule in self.iter().filter(|rule| rule.covers(database, key)) {
            demand.entries_count += 1;
            demand.old_count += usize::from(rule.values.old);
            demand.new_count += usize::from(rule.values.new);
        }
        (demand.entries_count > 0 && !self.is_stream(database, key)).then_some(demand)
    }
}

impl Demand {
    /// About the size in the log of the entries for a write that adds `added_bytes` to a value.
    pub(crate) fn write_bytes(
        self,
        key: &[u8],
        found: Option<&Entry>,
        added_bytes: usize,
    ) -> usize {
        let old_bytes = found.map_or(0, |it| estimated_bytes(it.value(), self.value_bytes_max));
        self.entries_count * (ENTRY_BYTES + key.len())
            + self.old_count * old_bytes
            + self.new_count * (old_bytes + added_bytes.min(self.value_bytes_max))
    }

    /// About the size in the log of the entries for deleting a key.
    pub(crate) fn deletion_bytes(self, entry: &Entry) -> usize {
        self.entries_count * (ENTRY_BYTES + entry.key().len())
            + self.old_count * estimated_bytes(entry.value(), self.value_bytes_max)
    }
}

impl Pending {
    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.notes.is_empty() & self.flushes.is_empty() & self.groups.is_empty()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The position of a key's open note.
    pub(crate) fn find(&self, database: DatabaseIndex, key: Key<'_>) -> Option<usize> {
        let is_key = |at: &usize| {
            let note = &self.notes[*at];
            note.is_open && note.database == database && self.words.get(note.key) == key.bytes
        };
        self.by_key.find(key.place.hash, is_key).copied()
    }

    /// Adds a note for a key that holds `found`, and returns its position.
    pub(crate) fn open(
        &mut self,
        (database, key): (DatabaseIndex, Key<'_>),
        found: Option<&Entry>,
        demand: Demand,
        expiry_ms: i64,
    ) -> usize {
        let (at, label) = (
            self.notes.len(),
            (demand.old_count > 0).then_some(&b"old"[..]),
        );
        self.notes.push(Note {
            database,
            key: self.words.push(key.bytes),
            user: None,
            place: key.place,
            old: self.words.push_state(found, label, demand.value_bytes_max),
            new: None,
            cause: None,
            was_overdue: found.is_some_and(|entry| is_overdue(entry, expiry_ms)),
            is_open: true,
            intent: None,
            demand,
            bytes: 0,
        });
        let hash_of = |at: &usize| self.notes[*at].place.hash;
        self.by_key.insert_unique(key.place.hash, at, hash_of);
        at
    }

    /// Records what the current command is about to change.
    pub(crate) fn prepare(&mut self, at: usize, part: &Part<'_, '_>) {
        let note = self.update(at);
        let earlier = note.intent;
        note.intent = match part {
            Part::Ttl => earlier.or(Some(Op::Ttl)),
            _ => Some(Op::Put),
        };
        if earlier.is_none() {
            self.in_use.push(at);
        }
    }

    /// Records that the key has changed, and holds `found` now.
    pub(crate) fn confirm(&mut self, at: usize, found: Option<&Entry>) {
        let Note {
            key, old, demand, ..
        } = self.notes[at];
        let old = old.and_then(|state| state.fields);
        let new = found.filter(|_| demand.new_count > 0).map(Entry::value);
        let bytes = demand.entries_count * (ENTRY_BYTES + self.words.get(key).len())
            + demand.old_count * old.map_or(0, |span| self.words.logged_bytes(span))
            + demand.new_count * new.map_or(0, |it| estimated_bytes(it, demand.value_bytes_max));
        let note = self.update(at);
        if note.cause != Some(Op::Put) {
            note.cause = note.intent.or(Some(Op::Put));
        }
        // A transaction may change its user. The last one to write is named.
        note.user = None;
        let earlier_bytes = std::mem::replace(&mut note.bytes, bytes);
        self.bytes = self.bytes - earlier_bytes + bytes;
    }

    /// Closes a note whose key holds `found`. A `cause` replaces the confirmed one.
    pub(crate) fn close(&mut self, at: usize, found: Option<&Entry>, cause: Option<Op>) {
        let demand = self.notes[at].demand;
        let label = (demand.new_count > 0).then_some(&b"new"[..]);
        let new = self.words.push_state(found, label, demand.value_bytes_max);
        let note = self.update(at);
        (note.new, note.is_open) = (new, false);
        note.cause = note.cause.map(|confirmed| cause.unwrap_or(confirmed));
    }

    /// Attributes the changes of the command that has just run.
    pub(crate) fn end_command(&mut self, user: Option<&[u8]>) {
        for flush in self.flushes.iter_mut().filter(|it| it.user.is_none()) {
            flush.user = user.map(Box::from);
        }
        let user = user.filter(|_| !self.in_use.is_empty());
        let user = user.map(|name| self.words.push(name));
        for at in self.in_use.drain(..) {
            let note = &mut self.notes[at];
            (note.user, note.intent) = (note.user.or(user), None);
        }
    }

    /// Voids the notes of a database, since the flush would have removed their entries.
    pub(crate) fn flush(&mut self, database: DatabaseIndex, last_id: StreamId) {
        for note in self.notes.iter_mut().filter(|it| it.database == database) {
            (note.old, note.new, note.is_open) = (None, None, false);
            self.bytes -= std::mem::take(&mut note.bytes);
        }
        // After an earlier flush, the streams have had no entry.
        if self.flushes.iter().all(|flush| flush.database != database) {
            self.flushes.push(Flush {
                database,
                last_id,
                user: None,
            });
        }
    }

    pub(crate) fn clear(&mut self) {
        let notes_bytes = self.notes.capacity() * size_of::<Note>();
        if notes_bytes + self.words.allocated_bytes() > KEPT_BYTES_MAX {
            *self = Self::default();
        }
        self.notes.clear();
        self.words.truncate(0);
        self.flushes.clear();
        self.groups.clear();
        self.by_key.clear();
        self.in_use.clear();
        self.savepoints.clear();
        self.bytes = 0;
    }

    /// Marks the state to which [`Self::roll_back`] returns.
    pub(crate) fn set_savepoint(&mut self) {
        self.end_command(None);
        self.savepoints.push(Savepoint {
            notes_count: self.notes.len(),
            words_count: self.words.len(),
            groups_count: self.groups.len(),
            bytes: self.bytes,
            updated: BTreeMap::new(),
        });
    }

    pub(crate) fn release_savepoint(&mut self) {
        if let Some(inner) = self.savepoints.pop()
            && let Some(outer) = self.savepoints.last_mut()
        {
            for (at, note) in inner.updated.range(..outer.notes_count) {
                outer.updated.entry(*at).or_insert(*note);
            }
        }
    }

    pub(crate) fn roll_back(&mut self) {
        let Some(savepoint) = self.savepoints.pop() else {
            return;
        };
        let kept_count = savepoint.notes_count;
        for (note, at) in self.notes.drain(kept_count..).zip(kept_count..) {
            if let Ok(entry) = self.by_key.find_entry(note.place.hash, |it| *it == at) {
                entry.remove();
            }
        }
        for (at, note) in savepoint.updated {
            self.notes[at] = note;
        }
        self.in_use.clear();
        self.words.truncate(savepoint.words_count);
        self.groups.truncate(savepoint.groups_count);
        self.bytes = savepoint.bytes;
    }

    fn update(&mut self, at: usize) -> &mut Note {
        if let Some(savepoint) = self.savepoints.last_mut().filter(|it| at < it.notes_count) {
            savepoint.updated.entry(at).or_insert(self.notes[at]);
        }
        &mut self.notes[at]
    }
}

/// Whether a key has expired, by its own TTL or with its last field or member.
fn is_overdue(entry: &Entry, expiry_ms: i64) -> bool {
    entry.is_expired(expiry_ms) || entry.value().ttls().are_all_due(expiry_ms)
}
