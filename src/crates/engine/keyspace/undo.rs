//! The undo log. While it is open, whatever is about to change is saved first, so that the changes
//! can be taken back. Only the leader opens it, for a transaction or script that can roll back.
//!
//! The log is a stack. A key's whole value is saved at most once, and its later changes need no
//! record. Logs nest: an inner one that is closed hands its records to the outer one.
//! See "Rollbacks" in `docs/internals/invariants.md`.

mod bytes;
mod elements;

use hashbrown::HashTable;

use self::bytes::Bytes;
use super::{DatabaseIndex, Entry, Expiry, Key, KeyHash, Keyspace, KeyspaceStats, Part};
use crate::effects::Effects;
use crate::value::{Collection as _, Value};
use crate::values::stream::{End, StreamValue};
use elements::Elements;

#[derive(Debug)]
pub(super) struct UndoLog {
    records: Vec<Record>,
    /// The positions of the records that hold a whole key, by the key's hash.
    whole: HashTable<usize>,
    /// The log that was open before this one.
    outer: Option<Box<Self>>,
    /// This field and the following ones hold the values from when the undo log was opened.
    touched_count: usize,
    changed_uploads_count: usize,
    changes_count: u64,
    stats: KeyspaceStats,
}

#[derive(Debug)]
struct Record {
    key: OwnedKey,
    saved: Saved,
}

#[derive(Debug)]
struct OwnedKey {
    database: DatabaseIndex,
    bytes: Box<[u8]>,
    place: KeyHash,
}

impl OwnedKey {
    fn as_key(&self) -> Key<'_> {
        Key {
            bytes: &self.bytes,
            place: self.place,
        }
    }
}

#[derive(Debug)]
enum Saved {
    Absent,
    /// These two also say whether the key was blessed.
    Whole(Value, Option<i64>, bool),
    Ttl(Option<i64>, bool),
    Bytes(Bytes),
    StreamEnd(End),
    Elements(Elements),
}

/// The keys that [`Keyspace::undo`] has restored. Some may have expired.
#[derive(Debug, Default)]
#[must_use = "pass it to `Keyspace::expire_restored`"]
pub struct Restored(Vec<OwnedKey>);

impl Keyspace {
    /// Opens the undo log. Until [`Self::undo`] or [`Self::close_undo_log`], no command that is
    /// flagged [`crate::command::Flags::IRREVERSIBLE`] may run.
    pub fn open_undo_log(&mut self) {
        self.pending_changes.set_savepoint();
        self.undo_log = Some(Box::new(UndoLog {
            records: Vec::new(),
            whole: HashTable::new(),
            outer: self.undo_log.take(),
            changed_uploads_count: self.uploads.changed_count(),
            touched_count: self.interest.touched_count(),
            changes_count: self.changes_count,
            stats: self.stats,
        }));
    }

    /// Whether the undo log is open.
    pub const fn has_undo_log(&self) -> bool {
        self.undo_log.is_some()
    }

    /// Closes the undo log, if it is open, and keeps the changes.
    pub fn close_undo_log(&mut self) {
        let Some(log) = self.undo_log.take() else {
            return;
        };
        self.pending_changes.release_savepoint();
        self.undo_log = log.outer;
        if self.undo_log.is_none() {
            self.uploads.release_savepoint();
        }
        for record in log.records {
            if let Some(outer) = &mut self.undo_log
                && !outer.has_whole(record.key.database, record.key.as_key())
            {
                outer.push(record);
            } else if let Saved::Whole(value, ..) = record.saved {
                self.discard(value);
            }
        }
    }

    /// Closes the undo log and rolls back its changes, without signalling watchers, blocked
    /// commands or subscribers. The caller truncates the effects. The keys stay dirty.
    pub fn undo(&mut self) -> Restored {
        let Some(log) = self.undo_log.take() else {
            return Restored::default();
        };
        let mut keys = Vec::with_capacity(log.records.len());
        for Record { key, saved } in log.records.into_iter().rev() {
            self.restore(key.database, key.as_key(), saved);
            keys.push(key);
        }
        self.pending_changes.roll_back();
        self.roll_back_uploads(log.changed_uploads_count);
        self.interest.truncate_touched(log.touched_count);
        self.notices.clear();
        self.changes_count = log.changes_count;
        self.stats = log.stats;
        self.undo_log = log.outer;
        Restored(keys)
    }

    /// Removes again the keys and fields that had been found expired. The error of the rollback
    /// may reveal that they were gone, so their removal has to be in the Raft log.
    pub fn expire_restored(&mut self, effects: &mut Effects, restored: Restored) {
        for key in restored.0.iter().rev() {
            if self.has_room_for_expiry() {
                self.expire_if_due(effects, key.database, key.as_key());
            }
        }
    }

    /// Restores a key through the normal write path, which maintains the indexes and any snapshot.
    fn restore(&mut self, index: DatabaseIndex, key: Key<'_>, saved: Saved) {
        match saved {
            Saved::Absent => {
                self.remove(index, key);
            }
            Saved::Whole(value, expires_at_ms, is_blessed) => {
                let expiry = expires_at_ms.map_or(Expiry::Never, Expiry::At);
                self.put(index, key, value.into(), expiry);
                self.set_blessed(index, key, is_blessed);
            }
            Saved::Ttl(expires_at_ms, is_blessed) => {
                self.set_deadline(index, key, expires_at_ms);
                self.set_blessed(index, key, is_blessed);
            }
            Saved::Bytes(bytes) => {
                let entry = self.entry_mut(index, key);
                let edited = entry.and_then(|it| it.edit_string(|string| bytes.restore(string)));
                edited.expect("later changes are undone");
            }
            Saved::StreamEnd(end) => {
                let entry = self.entry_mut(index, key);
                let stream = entry.and_then(Entry::collection_mut::<StreamValue>);
                stream.expect("later changes are undone").undo_append(end);
            }
            Saved::Elements(elements) => {
                let encodings = self.encodings;
                let entry = self.part_mut(
                    index,
                    key,
                    Part::Elements(&mut elements.names().into_iter()),
                );
                elements.restore(entry.expect("later changes are undone"), &encodings);
                self.note_field_deadlines(index, key);
            }
        }
    }

    /// Saves what a change is about to touch, if the undo log is open.
    pub(super) fn save_for_undo(&mut self, index: DatabaseIndex, key: Key<'_>, part: Part<'_, '_>) {
        if let Some(log) = &mut self.undo_log {
            log.save(index, key, self.databases[index.0 as usize].find(key), part);
        }
    }
}

impl UndoLog {
    fn save(
        &mut self,
        database: DatabaseIndex,
        key: Key<'_>,
        found: Option<&Entry>,
        part: Part<'_, '_>,
    ) {
        if self.has_whole(database, key) {
            return;
        }
        let saved = found.map_or(Saved::Absent, |entry| Saved::of(entry, part));
        let key = OwnedKey {
            database,
            bytes: key.bytes.into(),
            place: key.place,
        };
        self.push(Record { key, saved });
    }

    fn has_whole(&self, database: DatabaseIndex, key: Key<'_>) -> bool {
        let is_key = |at: &usize| {
            let known = &self.records[*at].key;
            known.database == database && *known.bytes == *key.bytes
        };
        self.whole.find(key.place.hash, is_key).is_some()
    }

    fn push(&mut self, record: Record) {
        if matches!(record.saved, Saved::Absent | Saved::Whole(..)) {
            let hash_of = |at: &usize| self.records[*at].key.place.hash;
            self.whole
                .insert_unique(record.key.place.hash, self.records.len(), hash_of);
        }
        self.records.push(record);
    }
}

impl Saved {
    fn of(entry: &Entry, part: Part<'_, '_>) -> Self {
        let (at_ms, is_blessed) = (entry.expires_at_ms(), entry.is_blessed());
        let partial = match part {
            Part::All => None,
            Part::Ttl => Some(Self::Ttl(at_ms, is_blessed)),
            Part::Bytes(ranges) => Bytes::save(entry, ranges).map(Self::Bytes),
            Part::StreamEnd => StreamValue::of(entry.value()).map(|it| Self::StreamEnd(it.end())),
            Part::Elements(_) | Part::Ranks(_) | Part::DueFields { .. } => {
                Elements::save(entry.value(), part).map(Self::Elements)
            }
        };
        partial.unwrap_or_else(|| Self::Whole(entry.value().to_value(), at_ms, is_blessed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::testing::Harness;

    fn run_in_block(harness: &mut Harness, lines: &[&str]) {
        harness.keyspace.open_undo_log();
        for line in lines {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            harness.execute_unreplicated(&words);
            assert!(harness.outcome.changed, "{line}");
        }
    }

    fn copies_count(harness: &Harness) -> usize {
        let records = harness.keyspace.undo_log.iter().flat_map(|it| &it.records);
        let copies = records.filter(|record| matches!(record.saved, Saved::Whole(..)));
        copies.count()
    }

    fn with_large_collections() -> Harness {
        let mut harness = Harness::new();
        harness.keyspace.encodings.hash_max_listpack_entries = 128;
        harness.keyspace.encodings.set_max_intset_entries = 128;
        for number in 0..200 {
            for line in ["HSET h # 1", "SADD s #", "SADD t t#", "ZADD z 1 #"] {
                harness.run(&line.replace('#', &number.to_string()));
            }
        }
        harness.run("XADD x 1-1 f v");
        harness.run(&format!("SET v {}", "x".repeat(1_000)));
        harness
    }

    #[test]
    fn commands_that_change_a_part_copy_no_large_value_and_are_undone() {
        let mut harness = with_large_collections();
        harness.run("HEXPIRE h 100 FIELDS 1 1");
        let mark = harness.effects.mark();
        let lines = [
            "HSET h 1 2 new 3",
            "HMSET h 1 2",
            "HSETNX h other 2",
            "HINCRBY h 2 5",
            "HINCRBYFLOAT h 2 0.5",
            "HINCRBYDECIMAL h 2 0.25",
            "HDEL h 3 4",
            "SADD s new",
            "SREM s 1",
            "SADDEX s EX 9 MEMBERS 2 3 timed",
            "SEXPIRE t 5 MEMBERS 2 t1 t2",
            "SPERSIST t MEMBERS 1 t1",
            "BLESS SET t NO-EVICT",
            "SMOVE s t 2",
            "ZADD z 5 1 6 new",
            "ZINCRBY z 5 2",
            "ZREM z 3",
            "ZREMRANGEBYSCORE z 6 6",
            "ZPOPMIN z",
            "ZMOVE z y MAX COUNT 2",
            "ZMOVEMEMBER y z MEMBERS 1 1",
            "ZPOPMAX z 3",
            "ZMPOP 1 z MIN COUNT 2",
            "ZREMRANGEBYRANK z 5 9",
            "APPEND v tail",
            "SETRANGE v 1002 across-the-end",
            "SETRANGE v 5 inside",
            "SETBIT v 7 1",
            "SETBIT v 9000 1",
            "BITFIELD v SET u16 3 9 GET u8 80 INCRBY i64 7001 -5",
            "GEOADD z 13 38 place",
            "XADD x * f v",
            "EXPIRE z 100",
        ];
        run_in_block(&mut harness, &lines);
        assert_eq!(copies_count(&harness), 0);
        harness.effects.truncate(mark);
        drop(harness.keyspace.undo());
        harness.compare();
    }

    #[test]
    fn an_outer_log_takes_back_what_inner_ones_have_kept() {
        let mut harness = with_large_collections();
        let mark = harness.effects.mark();
        run_in_block(&mut harness, &["HSET h 1 2", "SET a 1", "XADD x * f v"]);
        run_in_block(&mut harness, &["HSET h 1 3", "DEL h", "INCR a", "SREM s 1"]);
        harness.keyspace.close_undo_log();
        let kept = crate::digest::of_keyspace(&harness.keyspace);
        run_in_block(&mut harness, &["INCR a", "DEL x z", "SREM s 2"]);
        drop(harness.keyspace.undo());
        assert_eq!(crate::digest::of_keyspace(&harness.keyspace), kept);
        harness.effects.truncate(mark);
        drop(harness.keyspace.undo());
        assert!(!harness.keyspace.has_undo_log());
        harness.compare();
    }

    #[test]
    fn a_key_is_copied_once() {
        let mut harness = with_large_collections();
        let lines = [
            "ZUNIONSTORE z 1 z",
            "ZPOPMIN z",
            "DEL z",
            "SET z 1",
            "INCR z",
        ];
        run_in_block(&mut harness, &lines);
        assert_eq!(copies_count(&harness), 1);
    }

    #[test]
    fn a_large_collection_that_lost_all_its_elements_comes_back_with_its_ttl() {
        let mut harness = with_large_collections();
        let all: Vec<String> = (0..200).map(|it: u32| it.to_string()).collect();
        for (command, key) in [("HDEL", "h"), ("SREM", "s"), ("ZREM", "z")] {
            harness.run(&format!("EXPIRE {key} 100"));
            let mark = harness.effects.mark();
            let emptying = format!("{command} {key} {}", all.join(" "));
            run_in_block(&mut harness, &[&emptying, &format!("RPUSH {key} other")]);
            harness.effects.truncate(mark);
            drop(harness.keyspace.undo());
            harness.compare();
            harness.keyspace.check_indexes(command);
        }
    }
}
