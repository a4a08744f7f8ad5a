//! The data that a database's committed log gives, by the engine's own replay. Nodes are compared with it,
//! so a single node is checked like any other, and a difference names the node that is wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;

use holdfast_engine::commands::CommandTable;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::{DatabaseIndex, Entry, ONCE_RECORD_TAG};
use holdfast_engine::state::Field;
use holdfast_engine::value::ValueRef;
use holdfast_engine::values::direction::Direction;
use holdfast_engine::values::encodings::Encodings;
use holdfast_engine::values::stream::StreamValue;
use holdfast_engine::values::string::IntegerText;
use holdfast_engine::{Keyspace, replay};
use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{self, Words};

use super::log::{Committed, Effect};
use super::versions::Place;
use crate::model::{Deadline, Group, Item, Stream, Value};

pub(crate) const DATABASES_COUNT: u32 = 16;
/// Data is compared at the indexes that are multiples of this, and at the newest.
pub(crate) const INSPECTION_INTERVAL: u64 = 16;
/// How much of a value a message shows.
const SHOWN_CHARS_MAX: usize = 300;

/// Some keys. Each has its digest, and the time at which it or one of its fields first expires.
pub(super) type Contents = BTreeMap<Vec<u8>, (Digest, Option<i64>)>;

pub(crate) struct Replica {
    pub(crate) keyspace: Keyspace,
    table: CommandTable,
    /// The time of its last batch.
    pub(super) time_ms: i64,
    /// By the index of the last entry that they include.
    digests: BTreeMap<u64, String>,
}

impl Replica {
    pub(crate) fn new() -> Self {
        Self {
            keyspace: Keyspace::new(DATABASES_COUNT, Encodings::default(), 1),
            table: CommandTable::default(),
            time_ms: 0,
            digests: BTreeMap::new(),
        }
    }

    /// The data after these entries.
    pub(super) fn after<'a>(entries: impl Iterator<Item = &'a Committed>) -> Self {
        let mut replica = Self::new();
        for entry in entries {
            for effect in &entry.effects {
                // The first replay has reported any failure.
                drop(replica.apply(effect, entry.time_ms));
            }
        }
        replica
    }

    pub(crate) fn apply(&mut self, effect: &Effect, time_ms: i64) -> Result<(), String> {
        self.time_ms = time_ms;
        let body = [b"@", &effect.database.to_le_bytes()[..], &effect.bytes].concat();
        let replayed = replay::replay(&mut self.keyspace, &self.table, &body, time_ms);
        replayed.map(drop).map_err(|it| it.to_string())
    }

    /// Remembers its digest, now that it has all entries up to `index`.
    pub(super) fn note_digest(&mut self, index: u64) {
        let digest = || digest_of(&self.keyspace);
        self.digests.entry(index).or_insert_with(digest);
    }

    /// Whether a node's data at `index` differs from what this replica had there.
    pub(super) fn differs_at(&self, index: u64, keyspace: &Keyspace) -> bool {
        let known = self.digests.get(&index);
        known.is_some_and(|it| *it != digest_of(keyspace))
    }

    /// The first key or other state in which a node's data differs from its own, and both values.
    pub(super) fn difference(&self, node: &Keyspace) -> String {
        let both = [node, &self.keyspace];
        let keys = (0..DATABASES_COUNT).flat_map(|database| {
            let entries = both
                .into_iter()
                .flat_map(move |it| entries_of(it, database));
            let keys = BTreeSet::from_iter(entries.map(Entry::key));
            keys.into_iter().map(move |key| (database, key))
        });
        for (database, key) in keys {
            let [found, logged] = both.map(|it| entry_of(it, database, key));
            if found.map(digest_of_entry) != logged.map(digest_of_entry) {
                let (key, found, logged) = (key.escape_ascii(), describe(found), describe(logged));
                return format!(
                    "{key} of database {database} is {found}, and the log makes it {logged}"
                );
            }
        }
        let [found, logged] = both.map(state_of);
        let [found, logged] = [&found - &logged, &logged - &found];
        format!("the state beside keys has {found:?}, and the log makes it {logged:?}")
    }

    pub(super) fn keys(&self, database: u32) -> impl Iterator<Item = &[u8]> {
        entries_of(&self.keyspace, database).map(Entry::key)
    }

    /// The key that expires first, or has the field that does, in the databases below this one.
    pub(super) fn first_expiry(&self, databases_count: u32) -> Option<(i64, &[u8])> {
        let entries = (0..databases_count).flat_map(|it| entries_of(&self.keyspace, it));
        let expiries = entries.filter_map(|it| Some((it.first_expiry_ms()?, it.key())));
        expiries.min()
    }

    /// The keys of a database in some slots.
    pub(super) fn contents(&self, database: u32, slots: &RangeInclusive<usize>) -> Contents {
        let entries = entries_of(&self.keyspace, database);
        let chosen = entries.filter(|it| slots.contains(&hash_slot(it.key()).into()));
        let summary = |it: &Entry| {
            (
                it.key().to_vec(),
                (digest_of_entry(it), it.first_expiry_ms()),
            )
        };
        chosen.map(summary).collect()
    }

    pub(super) fn entry(&self, place: &Place) -> Option<&Entry> {
        entry_of(&self.keyspace, place.database, place.key.as_bytes())
    }

    /// A key of database 0, in the model's terms.
    pub(super) fn item(&self, key: &str) -> Option<Item> {
        item_of(entry_of(&self.keyspace, 0, key.as_bytes())?)
    }

    /// The last entry of a journal in database 0, as a reader gets it. `None` unless it is packed.
    pub(super) fn last_ledger_entry(&self, key: &str) -> Option<Words> {
        let ValueRef::Stream(stream) = entry_of(&self.keyspace, 0, key.as_bytes())?.value() else {
            return None;
        };
        let entry = stream.last()?;
        let (field, value) = entry.pairs().next()?;
        journal::shown(entry.id, &field.to_vec(), &value.to_vec())
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "a replica at the time {}", self.time_ms)
    }
}

fn digest_of(keyspace: &Keyspace) -> String {
    let state = crc32fast::hash(Vec::from_iter(state_of(keyspace)).concat().as_bytes());
    format!("{} with {state}", digest::of_keyspace(keyspace))
}

/// What a snapshot holds beside keys.
fn state_of(keyspace: &Keyspace) -> BTreeSet<String> {
    let describe = |it: &Field| format!("{}: {}", it.kind().name(), it.value().escape_ascii());
    Field::all_of(keyspace).iter().map(describe).collect()
}

/// The same in any database.
fn digest_of_entry(entry: &Entry) -> Digest {
    digest::of_entry(DatabaseIndex(0), entry)
}

fn entries_of(keyspace: &Keyspace, database: u32) -> impl Iterator<Item = &Entry> {
    let stored = (database < keyspace.stored_databases_count()).then_some(DatabaseIndex(database));
    stored.into_iter().flat_map(|it| keyspace.iter(it))
}

fn entry_of<'k>(keyspace: &'k Keyspace, database: u32, key: &[u8]) -> Option<&'k Entry> {
    let stored = (database < keyspace.stored_databases_count()).then_some(DatabaseIndex(database));
    keyspace.stored(stored?, keyspace.key(key))
}

fn describe(entry: Option<&Entry>) -> String {
    let text = match entry.map(|it| (it, item_of(it))) {
        None => "missing".to_owned(),
        Some((_, Some(item))) => item.to_string(),
        Some((entry, None)) => match entry.value() {
            ValueRef::Set(set) => format!("{:?}", BTreeSet::from_iter(set.iter().map(text_of))),
            value => format!("{value:?}"),
        },
    };
    // The end of a value is its newest part.
    let excess = text.chars().count().saturating_sub(SHOWN_CHARS_MAX);
    let shown = String::from_iter(text.chars().skip(excess));
    let start = if excess > 0 { "..." } else { "" };
    let digest = entry.map(|it| {
        format!(
            " (digest {:.16})",
            digest_of_entry(it).to_string().trim_start_matches('0')
        )
    });
    format!("{start}{shown}{}", digest.unwrap_or_default())
}

/// `None` for the types that the model lacks.
fn item_of(entry: &Entry) -> Option<Item> {
    let value = match entry.value() {
        ValueRef::String(string) => match string.bytes(&mut IntegerText::default()) {
            bytes if bytes.starts_with(ONCE_RECORD_TAG) => Value::Record,
            bytes => Value::Text(String::from_utf8_lossy(bytes).into_owned()),
        },
        ValueRef::List(list) => Value::List(list.iter().map(text_of).collect()),
        ValueRef::Hash(hash) => Value::Hash(
            hash.iter()
                .map(|it| (text_of(it.0), text_of(it.1)))
                .collect(),
        ),
        ValueRef::Stream(stream) => Value::Stream(stream_of(stream)),
        _ => return None,
    };
    let deadline = entry.expires_at_ms().map(Deadline::At);
    Some(Item { value, deadline })
}

fn stream_of(stream: &StreamValue) -> Stream {
    let first = StreamId::MIN;
    let entries = stream.range(first, stream.last_id(), Direction::Forward);
    let group = stream.groups().next().map(|(_, group)| {
        let pending = group.pending_from(first).map(|(id, pending)| {
            let name = &group.consumer(pending.consumer).name;
            (
                id.sequence as usize,
                String::from_utf8_lossy(name).into_owned(),
            )
        });
        Group {
            delivered_count: group.last_id.sequence as usize + usize::from(group.last_id != first),
            pending: pending.collect(),
        }
    });
    let values = entries.flat_map(|it| it.pairs()).map(|it| text_of(it.1));
    let entries = values.collect();
    Stream { entries, group }
}

fn text_of(element: Element<'_>) -> String {
    String::from_utf8_lossy(&element.to_vec()).into_owned()
}
