//! When each key has changed, whatever its type, and whether a client or the server has changed it.
//!
//! It compares the key before and after each effect, so it does not depend on what a handler reports. Watchers,
//! caches, keyspace notifications and the change stream are all judged by it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use holdfast_engine::digest::{self, Digest};
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::value::ValueRef;
use holdfast_formats::rdb::StreamId;

use super::data::Position;
use super::replica::{DATABASES_COUNT, Replica};
use crate::hosts::Group;

/// How many of the last effects' keys an observer chooses from.
const RECENT_COUNT: usize = 24;
/// These effects may change a key without a notification. SETRANGE also stores the result of PFCOUNT.
const QUIET_EFFECTS: [&[u8]; 3] = [b"BITFIELD", b"PFDEBUG", b"SETRANGE"];

/// A key with a hash tag, in its database.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) database: u32,
    pub(crate) key: String,
}

/// What an effect has done to a key. Each variant must reach more observers than the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Touch {
    /// Nothing that an observer must learn, such as a write of the same value, or a change of a consumer group.
    Named,
    /// The key is absent, and its slot has left the shard. That concerns those who have read the key.
    Left,
    /// A change without a keyspace notification.
    Quiet,
    Announced,
}

/// A key after an effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Version {
    pub(crate) at: Position,
    pub(crate) group: Group,
    pub(crate) touch: Touch,
    pub(crate) exists: bool,
    pub(crate) has_ttl: bool,
    content: Content,
}

/// What observers can see of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Also an empty stream, which XGROUP CREATE makes unnoticed.
    Nothing,
    /// Its length, its last entry and its expiry time.
    Stream(u64, StreamId, Option<i64>),
    Other(Digest),
}

#[derive(Debug, Default)]
pub(crate) struct Versions {
    /// Oldest first.
    all: BTreeMap<Place, Vec<Version>>,
    recent: VecDeque<Place>,
}

impl Place {
    /// `None` for a word that is no key of a workload.
    pub(crate) fn of(database: u32, word: &[u8]) -> Option<Self> {
        let [b'{', _, b'}', ..] = word else {
            return None;
        };
        let key = str::from_utf8(word).ok()?.to_owned();
        Some(Self { database, key })
    }

    pub(crate) fn tag(&self) -> &str {
        &self.key[..3]
    }

    pub(crate) fn slot(&self) -> u16 {
        hash_slot(self.key.as_bytes())
    }
}

impl Versions {
    /// The versions of a key strictly between two positions.
    pub(crate) fn between(&self, place: &Place, after: Position, before: Position) -> &[Version] {
        let all = self.all.get(place).map_or(&[][..], Vec::as_slice);
        let later = &all[all.partition_point(|it| it.at <= after)..];
        &later[..later.partition_point(|it| it.at < before)]
    }

    pub(crate) fn newest(&self, place: &Place) -> Option<&Version> {
        self.all.get(place)?.last()
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = &Place> {
        self.all.keys()
    }

    /// The keys of the last effects, which are likely to change again.
    pub(crate) fn recent(&self) -> impl Iterator<Item = &Place> {
        self.recent.iter()
    }

    /// Takes an effect that the replica has applied. Returns the keys that it may have changed.
    pub(super) fn note(
        &mut self,
        (at, group): (Position, Group),
        (database, words): (u32, &[&[u8]]),
        replica: &Replica,
    ) -> Vec<Place> {
        let databases = match words[0] {
            b"MOVE" | b"COPY" => vec![0, 2, 3],
            _ => vec![database],
        };
        let in_database = |it| words.iter().filter_map(move |word| Place::of(it, word));
        let mut named = Vec::from_iter(databases.into_iter().flat_map(in_database));
        let touch = match QUIET_EFFECTS.contains(&words[0]) {
            true => Touch::Quiet,
            false => Touch::Announced,
        };
        for place in &named {
            self.add(place, (at, group), [Touch::Named, touch], replica);
        }
        self.recent
            .extend(named.iter().find(|it| it.database == database).cloned());
        self.recent
            .drain(..self.recent.len().saturating_sub(RECENT_COUNT));
        for place in self.unnamed_by(database, words, replica) {
            self.add(&place, (at, group), [Touch::Named, Touch::Quiet], replica);
            named.push(place);
        }
        named
    }

    /// Takes the GIVE or TAKE of a slot move. Only the shard that gives has clients to tell.
    pub(super) fn note_move(
        &mut self,
        origin: (Position, Group),
        (step, slots): (&[u8], &RangeInclusive<usize>),
        replica: &Replica,
    ) {
        let touches = match step {
            b"GIVE" => [Touch::Left, Touch::Quiet],
            b"TAKE" => [Touch::Named; 2],
            _ => return,
        };
        let moved = self.places().filter(|it| slots.contains(&it.slot().into()));
        for place in Vec::from_iter(moved.cloned()) {
            self.add(&place, origin, touches, replica);
        }
    }

    /// The keys that an effect may change without naming them.
    fn unnamed_by(&self, database: u32, words: &[&[u8]], replica: &Replica) -> Vec<Place> {
        let in_databases = |numbers: &[u32]| {
            let known = self.places().filter(|it| numbers.contains(&it.database));
            let stored = numbers.iter().flat_map(|&number| {
                let keys = replica.keys(number);
                keys.filter_map(move |it| Place::of(number, it))
            });
            known.cloned().chain(stored).collect()
        };
        match *words {
            [b"FLUSHALL", ..] => in_databases(&Vec::from_iter(0..DATABASES_COUNT)),
            [b"FLUSHDB", ..] => in_databases(&[database]),
            [b"SWAPDB", one, other] => {
                let numbers = [one, other].map(DatabaseIndex::parse);
                in_databases(&Vec::from_iter(numbers.iter().flatten().map(|it| it.0)))
            }
            // A rule of compaction links two series, whose names differ in their last character.
            [name, [stem @ .., _], ..]
                if name.starts_with(b"TS.") || name.starts_with(b"RENAME") =>
            {
                let Some(first) = Place::of(database, stem) else {
                    return Vec::new();
                };
                let later = self.all.range(&first..).map(|it| it.0);
                let alike = later.take_while(|it| it.key.starts_with(&first.key));
                alike.cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// Adds a version. It has the first touch if the key is as it was, and otherwise the second.
    fn add(
        &mut self,
        place: &Place,
        (at, group): (Position, Group),
        [if_same, if_changed]: [Touch; 2],
        replica: &Replica,
    ) {
        let entry = replica.entry(place);
        let (content, before) = (Content::of(entry), self.newest(place).map(|it| it.content));
        let is_same = content == before.unwrap_or(Content::Nothing);
        self.all.entry(place.clone()).or_default().push(Version {
            at,
            group,
            touch: if is_same { if_same } else { if_changed },
            exists: entry.is_some(),
            has_ttl: entry.is_some_and(|it| it.first_expiry_ms().is_some()),
            content,
        });
    }
}

impl Content {
    pub(super) fn of(entry: Option<&Entry>) -> Self {
        let Some(entry) = entry else {
            return Self::Nothing;
        };
        match entry.value() {
            ValueRef::Stream(stream) => stream.last().map_or(Self::Nothing, |last| {
                Self::Stream(stream.len(), last.id, entry.expires_at_ms())
            }),
            _ => Self::Other(digest::of_entry(DatabaseIndex(0), entry)),
        }
    }
}
