//! The stream of a rule: which key it has on this shard, how it is trimmed, and how much it holds.
//!
//! Between commands, every rule of a shard with slots has a stream in one of these slots.

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;

use super::groups;
use super::rule::{Op, Rule, Rules};
use crate::commands::generic::slots::tag_of;
use crate::effects::Effects;
use crate::error::{ChangesError, CommandError};
use crate::execute::Engine;
use crate::hashing::hash_slot;
use crate::keyspace::{DatabaseIndex, Expiry, Key, Keyspace};
use crate::notify::NotifyClasses;
use crate::prefixes;
use crate::value::{Collection as _, Value};
use crate::values::direction::Direction;
use crate::values::stream::{Bound, Entry, Group, StreamValue, Trim};

/// A stream is adopted only if both parts of its last id are below this, so its ids never run out.
const ID_PART_MAX: u64 = 1 << 62;
/// How many nodes of a stream one step frees. That takes about two milliseconds.
const TRIMMED_NODES_MAX: usize = 4096;

const NOT_TRIMMED: &str =
    "the stream is not trimmed while it begins with entries that are not changes";

/// What a rule's stream holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of entries.
    pub length: u64,
    /// The age of the first entry, or 0.
    pub oldest_age_ms: u64,
    /// The number of consumer groups.
    pub groups_count: usize,
}

impl Backlog {
    /// The totals of all streams. The age leaves out a stream with MAXLEN and without groups, whose
    /// entries neither pile up nor wait for anyone.
    pub fn of_all(keyspace: &Keyspace) -> Self {
        let mut total = Self::default();
        for rule in keyspace.change_rules.iter() {
            let backlog = rule.backlog(keyspace);
            total.length += backlog.length;
            total.groups_count += backlog.groups_count;
            if rule.length_max.is_none() || backlog.groups_count > 0 || !rule.groups.is_empty() {
                total.oldest_age_ms = total.oldest_age_ms.max(backlog.oldest_age_ms);
            }
        }
        total
    }
}

impl Rule {
    /// What its stream holds now.
    pub fn backlog(&self, keyspace: &Keyspace) -> Backlog {
        let now_ms = keyspace.now().wall_ms();
        let age_ms = |id: StreamId| now_ms.unsigned_abs().saturating_sub(id.ms);
        self.stream_in(keyspace)
            .map_or_else(Backlog::default, |stream| Backlog {
                length: stream.len(),
                oldest_age_ms: stream.first().map_or(0, |entry| age_ms(entry.id)),
                groups_count: stream.groups().len(),
            })
    }

    /// What keeps the rule from working as it was probably meant to.
    pub fn warning(&self, keyspace: &Keyspace) -> Option<&'static str> {
        match self.stream_in(keyspace) {
            Some(stream) if !may_trim(stream) => Some(NOT_TRIMMED),
            _ => prefixes::warning(&self.prefixes),
        }
    }

    pub(crate) fn stream_in<'k>(&self, keyspace: &'k Keyspace) -> Option<&'k StreamValue> {
        let key = keyspace.key(self.stream.as_deref()?);
        StreamValue::of(keyspace.stored(self.database, key)?.value())
    }
}

/// On the leader, removes some of the entries that every group has acknowledged, and returns whether
/// more are left. A stream without groups, or with an awaited one, keeps all. The cost is bounded.
pub fn trim_step(engine: &mut Engine<'_>) -> bool {
    groups::update(engine, Rule::adopt_groups);
    let mut has_more = false;
    for rule in engine.keyspace.change_rules.clone().iter() {
        let (Some(name), Some(stream)) = (&rule.stream, rule.stream_in(engine.keyspace)) else {
            continue;
        };
        if !may_trim(stream) || rule.awaited_groups(engine.keyspace).next().is_some() {
            continue;
        }
        let needed = stream.groups().map(|(_, group)| first_needed(group)).min();
        if let Some(id) = needed.filter(|id| stream.first().is_some_and(|first| first.id < *id)) {
            let limit = stream.node_start(TRIMMED_NODES_MAX, id);
            has_more |= limit.is_some();
            trim(
                engine,
                rule.database,
                engine.keyspace.key(name),
                Bound::Id(limit.unwrap_or(id)),
            );
        }
    }
    has_more
}

/// Release 0.3.0 let a rule continue any stream, so one may begin with an application's entries.
pub(super) fn may_trim(stream: &StreamValue) -> bool {
    stream.first().is_none_or(|entry| is_change(&entry))
}

pub(super) fn has_foreign_entry(stream: &StreamValue) -> bool {
    let mut entries = stream.range(StreamId::MIN, StreamId::MAX, Direction::Forward);
    entries.any(|entry| !is_change(&entry))
}

/// Whether an entry has the form that rules write.
fn is_change(entry: &Entry<'_>) -> bool {
    let mut pairs = entry.pairs();
    let is_op = |name: &[u8]| Op::ALL.iter().any(|op| op.name().as_bytes() == name);
    matches!(pairs.next(), Some((Element::Text(b"op"), Element::Text(name))) if is_op(name))
        && pairs.any(|(field, _)| matches!(field, Element::Text(b"tx")))
        && matches!(pairs.next(), Some((Element::Text(b"left"), _)))
}

fn first_needed(group: &Group) -> StreamId {
    let unread = group.last_id.next().unwrap_or(StreamId::MAX);
    let pending = group.next_pending(StreamId::MIN);
    pending.map_or(unread, |id| id.min(unread))
}

pub(super) fn trim(engine: &mut Engine<'_>, database: DatabaseIndex, key: Key<'_>, bound: Bound) {
    let Engine { keyspace, effects } = engine;
    let Some(stream) = get_mut(keyspace, database, key) else {
        return;
    };
    stream.trim(&Trim {
        bound,
        only_whole_nodes: false,
        removed_max: None,
    });
    let length = stream.len().to_string();
    effects.push(
        database,
        &[b"XTRIM", key.bytes, b"MAXLEN", b"=", length.as_bytes()],
    );
    keyspace.mark_changed(database, key);
    keyspace.notice(database, NotifyClasses::STREAM, "xtrim", key.bytes);
}

pub(super) fn get_mut<'k>(
    keyspace: &'k mut Keyspace,
    database: DatabaseIndex,
    key: Key<'_>,
) -> Option<&'k mut StreamValue> {
    keyspace
        .entry_mut(database, key)?
        .collection_mut::<StreamValue>()
}

/// Makes the key an empty stream, unless it is a stream without a TTL.
pub(super) fn create_if_missing(engine: &mut Engine<'_>, database: DatabaseIndex, key: Key<'_>) {
    let Engine { keyspace, effects } = engine;
    match keyspace.stored(database, key) {
        Some(entry) if !entry.has_deadline() && StreamValue::of(entry.value()).is_some() => return,
        Some(_) => effects.push(database, &[b"DEL", key.bytes]),
        None => {}
    }
    let empty = Value::Stream(StreamValue::new());
    keyspace.put(database, key, empty.into(), Expiry::Never);
    keyspace.mark_changed(database, key);
    // Redis has no command that only creates a stream.
    effects.push(
        database,
        &[b"XGROUP", b"CREATE", key.bytes, b"new", b"0", b"MKSTREAM"],
    );
    effects.push(database, &[b"XGROUP", b"DESTROY", key.bytes, b"new"]);
}

/// Checks that a key is free, or holds a stream that a rule can add to, and returns that.
pub(super) fn check_usable<'k>(
    keyspace: &'k Keyspace,
    database: DatabaseIndex,
    name: &[u8],
) -> Result<Option<&'k StreamValue>, CommandError> {
    let found = keyspace.stored(database, keyspace.key(name));
    let Some(entry) = found.filter(|entry| !entry.is_expired(keyspace.expiry_ms())) else {
        return Ok(None);
    };
    let stream = StreamValue::of(entry.value()).ok_or(CommandError::WrongType)?;
    if entry.has_deadline() {
        return Err(ChangesError::HasTtl.into());
    }
    if stream.last_id().ms.max(stream.last_id().sequence) >= ID_PART_MAX {
        return Err(ChangesError::LastId.into());
    }
    Ok(Some(stream))
}

/// On the leader, after the owners of slots have changed: starts the streams of a shard that has got
/// its first slots, and replaces those that have left.
pub(crate) fn follow_slots(keyspace: &mut Keyspace, effects: &mut Effects) {
    let rules = keyspace.change_rules.clone();
    super::replace(&mut Engine { keyspace, effects }, &rules);
}

/// Chooses each rule's key: the one that it has, or else its name, or else a key with a hash tag.
pub(super) fn place(keyspace: &Keyspace, rules: &Rules) -> Rules {
    let map = keyspace.slots.as_ref();
    let owns = |slot: &u16| map.is_none_or(|map| map.owns(*slot));
    // Tagged keys share a slot with another stream, so that few slots are pinned.
    let first_slot = map.map_or(Some(0), |map| map.own_ranges().next().map(|it| it.first));
    let home_slot = rules.slots().into_iter().find(owns).or(first_slot);
    let placed = rules.iter().map(|rule| {
        let tagged = home_slot
            .into_iter()
            .flat_map(|slot| tagged_keys(&rule.name, slot));
        let mut keys = rule
            .stream
            .iter()
            .chain([&rule.name])
            .cloned()
            .chain(tagged);
        let stream = keys.find(|key| {
            owns(&hash_slot(key))
                && (keyspace.change_rules.is_stream(rule.database, key)
                    || may_continue(keyspace, rule, key))
        });
        let mut placed = Rule {
            stream,
            ..rule.clone()
        };
        placed.adopt_groups(keyspace);
        placed
    });
    placed.collect()
}

/// Whether a key is free, or holds the rule's own or an earlier change stream. Only the ends of that are
/// read, because no client has asked for this work.
fn may_continue(keyspace: &Keyspace, rule: &Rule, key: &[u8]) -> bool {
    let has_changes = |it: &StreamValue| [it.first(), it.last()].iter().flatten().all(is_change);
    check_usable(keyspace, rule.database, key)
        .is_ok_and(|found| rule.fills(rule.database, key) || found.is_none_or(has_changes))
}

/// `name:{tag}`, and then `name:{tag}:2` and so on, in case that a client has taken the key.
fn tagged_keys(name: &[u8], slot: u16) -> impl Iterator<Item = Box<[u8]>> {
    let suffixes = std::iter::once(String::new()).chain((2_u64..).map(|it| format!(":{it}")));
    suffixes.map(move |suffix| {
        let end = format!(":{{{}}}{suffix}", tag_of(slot));
        [name, end.as_bytes()].concat().into()
    })
}
