//! Turns the pending changes into stream entries, and logs each as an XADD.

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;

use super::pending::{Note, Pending};
use super::rule::{Op, Rule, Values};
use super::state::{State, Words};
use super::{groups, streams};
use crate::execute::Engine;
use crate::keyspace::{Key, Keyspace};
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::values::stream::{Bound, StreamValue};

/// The words of an XADD before its fields.
const HEAD_LEN: usize = 3;

/// What one entry says.
#[derive(Clone, Copy)]
struct Change<'a> {
    op: Op,
    key: Option<&'a [u8]>,
    user: Option<&'a [u8]>,
    epoch: Option<u64>,
    old: Option<State>,
    new: Option<State>,
}

type Command<'a> = SmallVec<&'a [u8], 32>;

/// On the leader, appends the entries of the command, transaction or script that has just ended.
pub fn append_entries(engine: &mut Engine<'_>) {
    let mut pending = std::mem::take(&mut engine.keyspace.pending_changes);
    for at in 0..pending.notes.len() {
        let note = &pending.notes[at];
        if note.is_open {
            let (bytes, place) = (pending.words.get(note.key), note.place);
            let found = engine.keyspace.stored(note.database, Key { bytes, place });
            pending.close(at, found, None);
        }
    }
    for rule in engine.keyspace.change_rules.clone().iter() {
        append_for(engine, rule, &pending);
    }
    if !pending.groups.is_empty() {
        groups::apply(engine, &pending.groups);
    }
    pending.clear();
    engine.keyspace.pending_changes = pending;
}

fn append_for(engine: &mut Engine<'_>, rule: &Rule, pending: &Pending) {
    let (database, words) = (rule.database, &pending.words);
    let flush = pending.flushes.iter().find(|it| it.database == database);
    let mut changes = SmallVec::<Change<'_>, 2>::new();
    if let Some(flush) = flush {
        let user = flush.user.as_deref();
        changes.push(Change {
            user,
            ..Change::FLUSH
        });
    }
    let shown = |at_ms| engine.keyspace.wall_clock.shown_deadline(at_ms);
    for note in &pending.notes {
        if rule.covers(note.database, words.get(note.key)) {
            for_each_change(engine.keyspace, note, words, |mut change| {
                if rule.ops.contains(&change.op) {
                    for state in change.old.iter_mut().chain(&mut change.new) {
                        state.expires_at_ms = state.expires_at_ms.map(shown);
                    }
                    changes.push(change);
                }
            });
        }
    }
    let Some(name) = rule.stream.as_deref().filter(|_| !changes.is_empty()) else {
        return;
    };
    let key = engine.keyspace.key(name);
    streams::create_if_missing(engine, database, key);
    let (now_ms, encodings) = (engine.keyspace.now().wall_ms(), engine.keyspace.encodings);
    let stream = streams::get_mut(engine.keyspace, database, key).expect("it was just created");
    let next = |last| StreamValue::next_id(last, now_ms).expect("a rule starts at a low id");
    // Ids go on rising after a flush, because consumers recognize a repeat by its id.
    let mut id = next(
        stream
            .last_id()
            .max(flush.map_or(StreamId::MIN, |it| it.last_id)),
    );
    let first_id = id_text(id);
    for (left, change) in (0..changes.len()).rev().zip(&changes) {
        let (own_id, mut texts) = (id_text(id), [(); 3].map(|()| DecimalBuffer::new()));
        let mut command = Command::new();
        command.extend_from_slice_copy(&[b"XADD", name, &own_id]);
        change.write_head(&mut command, (&first_id, left), &mut texts);
        change.write_values(&mut command, rule.values, words);
        stream.append(id, &command[HEAD_LEN..], &encodings);
        engine.effects.push(database, &command);
        id = next(id);
    }
    let length_max = rule
        .length_max
        .filter(|max| stream.len() > *max && streams::may_trim(stream));
    engine.keyspace.mark_changed(database, key);
    engine
        .keyspace
        .notice(database, NotifyClasses::STREAM, "xadd", name);
    if let Some(length) = length_max {
        streams::trim(engine, database, key, Bound::Length(length));
    }
}

/// Reports what a closed note amounts to: at most an expiry and one other change.
fn for_each_change<'a>(
    keyspace: &Keyspace,
    note: &Note,
    words: &'a Words,
    mut report: impl FnMut(Change<'a>),
) {
    let Note { mut old, new, .. } = *note;
    let (key, epoch) = (
        Some(words.get(note.key)),
        epoch_of(keyspace, note.place.slot),
    );
    let mut report = |op, user, old, new| {
        report(Change {
            op,
            key,
            user,
            epoch,
            old,
            new,
        });
    };
    // XGROUP CREATE with MKSTREAM creates a key without marking it as changed.
    let Some(cause) = note.cause.or_else(|| old.is_none().then_some(Op::Put)) else {
        return;
    };
    let is_by_command = matches!(cause, Op::Put | Op::Ttl);
    if note.was_overdue && old.is_some() && (is_by_command || new.is_none()) {
        report(Op::Expired, None, old.take(), None);
    }
    let op = match (old, new, cause) {
        (None, None, _) => return,
        (Some(_), Some(_), Op::Ttl) => Op::Ttl,
        (_, Some(_), _) => Op::Put,
        (_, None, _) if is_by_command => Op::Del,
        (_, None, _) => cause,
    };
    if op == Op::Evicted {
        // With the value in the stream, the eviction would free nothing.
        old = old.map(|state| State {
            fields: None,
            ..state
        });
    }
    let user = note.user.filter(|_| is_by_command);
    report(op, user.map(|at| words.get(at)), old, new);
}

/// The epoch of a slot, once any slot has moved.
fn epoch_of(keyspace: &Keyspace, slot: u16) -> Option<u64> {
    let map = keyspace.slots.as_ref()?;
    let epoch = map.range_of(slot).epoch;
    (map.ranges().len() > 1 || epoch > 1).then_some(epoch)
}

fn id_text(id: StreamId) -> SmallVec<u8, 32> {
    let mut text = SmallVec::from(DecimalBuffer::new().format(id.ms.cast_signed()));
    text.push(b'-');
    text.extend_from_slice_copy(DecimalBuffer::new().format(id.sequence.cast_signed()));
    text
}

impl<'a> Change<'a> {
    const FLUSH: Self = Self {
        op: Op::Flush,
        key: None,
        user: None,
        epoch: None,
        old: None,
        new: None,
    };

    fn write_head<'c>(
        &self,
        command: &mut Command<'c>,
        (first_id, left): (&'c [u8], usize),
        [time_text, left_text, epoch_text]: &'c mut [DecimalBuffer; 3],
    ) where
        'a: 'c,
    {
        let mut add = |name: &'static str, value: Option<&'c [u8]>| {
            if let Some(value) = value {
                command.push(name.as_bytes());
                command.push(value);
            }
        };
        let state = self.new.or(self.old);
        let expires_at_ms = state.and_then(|it| it.expires_at_ms);
        add("op", Some(self.op.name().as_bytes()));
        add("key", self.key);
        add("type", state.map(|it| it.type_name.as_bytes()));
        add("expires-at", expires_at_ms.map(|it| time_text.format(it)));
        add("user", self.user);
        add("tx", Some(first_id));
        add("left", Some(left_text.format((left as u64).cast_signed())));
        add(
            "epoch",
            self.epoch.map(|it| epoch_text.format(it.cast_signed())),
        );
    }

    fn write_values<'c>(&self, command: &mut Command<'c>, wanted: Values, words: &'c Words) {
        let (old, new) = (
            self.old.filter(|_| wanted.old),
            self.new.filter(|_| wanted.new),
        );
        for span in [old, new].into_iter().filter_map(|state| state?.fields) {
            command.extend(words.within(span));
        }
        let is_omitted = |state: Option<State>| state.is_some_and(|it| it.fields.is_none());
        let omitted = Values {
            old: is_omitted(old),
            new: is_omitted(new),
        };
        if omitted != Values::NONE {
            command.extend_from_slice_copy(&[b"omitted", omitted.name().as_bytes()]);
        }
    }
}
