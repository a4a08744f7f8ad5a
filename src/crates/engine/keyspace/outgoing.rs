//! Captures the keys of slots that move to another shard, as they were when the move began.
//!
//! As for a snapshot, a traversal takes a few keys at a time, and a key ahead of it is captured before
//! its first change. Large hashes, sets and sorted sets are read from the live value afterwards.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use super::budget::Budget;
use super::database::{position, scan_position};
use super::loans::Loan;
use super::{DatabaseIndex, Discarded, Entry, Key, Keyspace, Part, Usage};
use crate::captured::{CapturedKeys, LargeKey, Piece};
use crate::effects::tap::PIECE_BYTES_TARGET;
use crate::error::MoveError;
use crate::hashing::hash_slot;
use crate::pieces::{self, SharedValue};
use crate::values::unordered::{Kind, Unordered};

const SERVED: DatabaseIndex = DatabaseIndex(0);
/// How many keys the traversal visits for one portion.
const KEYS_PER_PORTION: usize = 1024;

/// A copy of slots that is being taken.
#[derive(Debug, Default)]
pub(super) struct Outgoing {
    last_slot: u16,
    /// The first SCAN position not yet visited; `None` once the traversal has finished.
    next: Option<u64>,
    /// The keys ahead of it that are new or already captured.
    passed: BTreeSet<Box<[u8]>>,
    filling: CapturedKeys,
    ready: VecDeque<Portion>,
    live: BTreeMap<Box<[u8]>, (KeyHead, Kind, LargeKey)>,
    /// The memory that `ready` and `live` hold, including what they share.
    held_bytes: usize,
}

/// The next part of the copy.
#[derive(Debug)]
pub(crate) enum Portion {
    Keys(CapturedKeys),
    /// A large list or stream. Writes at its ends copy little of it.
    Shared {
        head: KeyHead,
        value: SharedValue,
        /// Zero with a loan.
        bytes: usize,
        loan: Option<Loan>,
    },
    /// Some items of a large hash, set or sorted set. Its portions follow each other.
    Items {
        head: KeyHead,
        kind: Kind,
        pieces: Vec<Piece>,
        is_last: bool,
    },
}

impl Portion {
    /// The memory that it holds, including what it shares with the keyspace.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Keys(keys) => keys.bytes(),
            Self::Shared { bytes, .. } => *bytes,
            Self::Items { pieces, .. } => pieces.iter().map(Piece::bytes).sum(),
        }
    }
}

/// A large key without its elements.
#[derive(Clone, Debug)]
pub(crate) struct KeyHead {
    pub(crate) name: Box<[u8]>,
    pub(crate) expires_at_ms: Option<i64>,
    pub(crate) usage: Usage,
    pub(crate) length: u64,
}

impl Keyspace {
    /// The memory of the next few keys of a slot, and the cursor that follows. The first cursor is 0.
    pub fn measure_slot(&self, slot: u16, cursor: u64) -> (usize, Option<u64>) {
        let (mut bytes, from) = (0, cursor.max(position(slot, 0)));
        let mut budget = Budget {
            count: KEYS_PER_PORTION,
            bytes: usize::MAX,
        };
        let next = self.database(SERVED).walk(from, &mut budget, &mut |entry| {
            if hash_slot(entry.key()) == slot {
                bytes += entry.allocated_bytes();
            }
        });
        (bytes, next.filter(|&next| next < position(slot + 1, 0)))
    }

    /// Starts to copy the keys of `slots`, and returns their number. Expired ones are included: their
    /// logged removal may follow.
    pub fn begin_slot_copy(&mut self, slots: RangeInclusive<u16>) -> usize {
        self.end_slot_copy();
        self.outgoing = Some(Box::new(Outgoing {
            last_slot: *slots.end(),
            next: Some(position(*slots.start(), 0)),
            ..Outgoing::default()
        }));
        slots.map(|slot| self.slot_len(SERVED, slot)).sum()
    }

    /// The memory that is held for the portions that are still to come.
    pub fn slot_copy_bytes(&self) -> usize {
        self.outgoing
            .as_ref()
            .map_or(0, |it| it.held_bytes + it.filling.bytes())
    }

    /// Finishes or aborts the copy.
    pub fn end_slot_copy(&mut self) {
        self.discarded
            .extend(self.outgoing.take().map(Discarded::outgoing));
    }

    /// `None` once the copy is complete. Fails if the whole database has changed meanwhile.
    pub(crate) fn next_portion(&mut self) -> Result<Option<Portion>, MoveError> {
        let mut outgoing = self.outgoing.take().ok_or(MoveError::Changed)?;
        let portion = outgoing
            .next_keys(self)
            .or_else(|| outgoing.next_items(self));
        self.outgoing = portion.is_some().then_some(outgoing);
        Ok(portion)
    }

    /// Keeps what a change is about to overwrite, if the copy still needs it.
    pub(super) fn copy_before_change(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        part: &mut Part<'_, '_>,
    ) {
        let Some(mut outgoing) = self
            .outgoing
            .take_if(|it| index == SERVED && key.place.slot <= it.last_slot)
        else {
            return;
        };
        if outgoing
            .next
            .is_some_and(|next| scan_position(key.place) >= next)
            && outgoing.passed.insert(key.bytes.into())
            && let Some(entry) = self.stored(SERVED, key)
        {
            outgoing.take(self, entry);
        }
        if let Some((_, _, large)) = outgoing.live.get_mut(key.bytes) {
            outgoing.held_bytes -= large.bytes();
            large.before_change(self.stored(SERVED, key), part);
            outgoing.held_bytes += large.bytes();
        }
        self.outgoing = Some(outgoing);
    }
}

impl Outgoing {
    fn next_keys(&mut self, keyspace: &Keyspace) -> Option<Portion> {
        let mut budget = Budget {
            count: KEYS_PER_PORTION,
            bytes: PIECE_BYTES_TARGET,
        };
        while let Some(from) = self
            .next
            .filter(|_| self.ready.is_empty() && !budget.is_spent())
        {
            let mut is_past_end = false;
            let next = keyspace
                .database(SERVED)
                .walk(from, &mut budget, &mut |entry| {
                    is_past_end |= hash_slot(entry.key()) > self.last_slot;
                    if !is_past_end && !self.passed.remove(entry.key()) {
                        self.take(keyspace, entry);
                    }
                });
            self.next = next.filter(|_| !is_past_end);
        }
        self.held_bytes -= self.ready.front().map_or(0, Portion::bytes);
        let has_more = self.next.is_some() || !self.filling.is_empty();
        self.ready
            .pop_front()
            .or_else(|| has_more.then(|| Portion::Keys(std::mem::take(&mut self.filling))))
    }

    fn next_items(&mut self, keyspace: &Keyspace) -> Option<Portion> {
        let mut first = self.live.first_entry()?;
        let (head, kind, large) = first.get_mut();
        let entry = keyspace.stored(SERVED, keyspace.key(&head.name));
        let mut pieces = Vec::new();
        self.held_bytes -= large.bytes();
        while !large.is_complete()
            && pieces.iter().map(Piece::bytes).sum::<usize>() < PIECE_BYTES_TARGET
        {
            pieces.push(large.next_piece(entry));
        }
        let (head, kind, is_last) = (head.clone(), *kind, large.is_complete());
        if is_last {
            first.remove();
        } else {
            self.held_bytes += large.bytes();
        }
        Some(Portion::Items {
            head,
            kind,
            pieces,
            is_last,
        })
    }

    fn take(&mut self, keyspace: &Keyspace, entry: &Entry) {
        let (value, usage) = (entry.value(), keyspace.access.usage(entry));
        let Some(length) = pieces::length(value).filter(|_| pieces::is_large(value)) else {
            self.filling.take(SERVED, entry, usage);
            if self.filling.bytes() >= PIECE_BYTES_TARGET {
                self.held_bytes += self.filling.bytes();
                self.ready
                    .push_back(Portion::Keys(std::mem::take(&mut self.filling)));
            }
            return;
        };
        let head = KeyHead {
            name: entry.key().into(),
            expires_at_ms: entry.expires_at_ms(),
            usage,
            length,
        };
        if let Some(items) = Unordered::of(value)
            && let Some(large) = LargeKey::of(keyspace, SERVED, entry, items.len())
        {
            self.live
                .insert(head.name.clone(), (head, items.kind(), large.in_one_pass()));
        } else {
            let loan = keyspace.lend(SERVED, entry);
            let bytes = loan.as_ref().map_or(value.allocated_bytes(), |_| 0);
            let value = SharedValue::of(value);
            self.held_bytes += bytes;
            self.ready.push_back(Portion::Shared {
                head,
                value,
                bytes,
                loan,
            });
        }
    }
}
